"""Commands in runbooks and guides: what is not run by their tests, and why not.

A program that stands in neither table is an error: run it, or say here why not.
"""

from typing import Final

_SYSTEMD: Final = (
    "needs a Debian that has booted: tests/ops/systemd installs, restarts and drains one"
)
_SERVER: Final = "changes, or asks, a system's own RabbitMQ; its subcommands are compared below"
_MACHINE: Final = "looks at the machine itself, and may say anything"
_CHANGES: Final = "changes the system"
_PACKAGE: Final = "tests/ops/systemd/test_package.py builds and installs the Debian package"
_INSTALLED: Final = "tests/tools/local/test_installed.py installs the wheel and runs notify up"
_HELM: Final = "tests/ops/containers/test_helm.py follows the guide on an API server"
_BACKUP: Final = "tests/ops/manual/test_backups.py runs them on archives of its own"

NOT_RUN: Final = {
    "systemctl": _SYSTEMD,
    "systemd-run": _SYSTEMD,
    "journalctl": _SYSTEMD,
    "rabbitmqctl": _SERVER,
    "rabbitmq-diagnostics": _SERVER,
    "rabbitmq-plugins": _SERVER,
    "rabbitmq-queues": _SERVER,
    "rabbitmq-upgrade": _SERVER,
    "promtool": "looks at Prometheus's own configuration, which is not ours",
    "amtool": ("asks an installed Alertmanager; tests/ops/alerts runs one with the shipped file"),
    "curl": "asks fixed ports of an installed system; metrics that it looks for are compared",
    "ops/install": "installs: tests/ops/systemd follows the manual",
    "/opt/notify/current/share/ops/rollback": "rolls back: tests/ops/systemd does it",
    "/opt/notify/current/share/ops/rabbitmq/setup": ("sets up users: tests/ops/systemd does it"),
    "/srv/shop/venv/bin/pip": "installs into an application's environment, from a registry",
    "ops/lock": "rewrites the locks, from a registry",
    "ops/package": _PACKAGE,
    "notify-install": _PACKAGE,
    "dpkg": _PACKAGE,
    "apt-get": _CHANGES,
    "install": _CHANGES,
    "systemd-sysusers": _CHANGES,
    "chown": _CHANGES,
    "chmod": _CHANGES,
    "cp": _CHANGES,
    "echo": _CHANGES,
    "head": "writes a secret",
    "printf": "sets a password of Redis",
    "export": "sets a variable of the shell",
    "find": _CHANGES,
    "groupadd": _CHANGES,
    "mv": _CHANGES,
    "ln": _CHANGES,
    "tar": _CHANGES,
    "umask": "sets the shell's mode for new files",
    "/opt/notify/current/share/ops/install": _PACKAGE,
    "/opt/notify/current/share/ops/backup": _BACKUP,
    "pg_restore": _BACKUP,
    "runuser": "makes a role and a database in a system's PostgreSQL",
    "chronyc": "asks, or sets, a clock",
    "timedatectl": _MACHINE,
    "df": _MACHINE,
    "cat": _MACHINE,
    "readlink": _MACHINE,
    "sha256sum": _MACHINE,
    "for": "a loop over the fixed ports of an installed system",
    "ops/up": "installs packages: tests/tools/local/test_up_script.py, and ops/dev/try-up",
    "ops/test": "runs the tests",
    ".venv/bin/notify": (
        "up and drills run for long: tests/tools/local/test_crashes.py, tests/tools/drills"
    ),
    "python3": _INSTALLED,
    "~/notify-env/bin/pip": _INSTALLED,
    "~/notify-env/bin/notify": _INSTALLED,
    "cd": "changes the directory",
    "docker": "tests/ops/containers/test_compose.py follows the guide with podman",
    "kubectl": _HELM,
    "helm": _HELM,
    "ops/helm/config-values": _HELM,
    "celery": "tests/worker/test_tools.py",
}

# Of redis-cli; the others are run.
REDIS_CHANGES: Final = (("config", "set"), ("config", "rewrite"), ("del",))

# Of notify; the others are run.
NOTIFY_NOT_RUN: Final = {
    ("worker",): "runs until it is stopped: tests/delivery/end_to_end",
    ("up",): _INSTALLED,
    ("archiver",): "runs until it is stopped: tests/stores/archive",
    ("dead", "copy"): "needs a PostgreSQL: tests/stores/archive/test_copying.py",
    ("ledger", "move"): "needs a cluster: tests/stores/redis_cluster/test_deployment.py",
    ("drill",): "takes minutes: tests/tools/drills",
    ("providers", "add"): "asks, or needs an account: tests/interfaces/cli/test_provider_add.py",
    ("providers", "receipts"): "needs a public URL: tests/interfaces/web/test_receipt_intake.py",
    (
        "providers",
        "verify-webhook",
    ): "needs a webhook that came: tests/interfaces/cli/test_webhook_verify.py",
}
