"""The chart on a real Kubernetes API server. There is no node, so no pod runs."""

import json
import secrets
import shlex
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from notify.config import load_settings
from tests.ops.containers.stage import ENVIRON, ROOT, only_in, run
from tests.support.cli.parsing import parse
from tests.support.manual import commands
from tests.support.waiting import eventually

pytestmark = only_in("helm")

PATH = f"{Path(sys.executable).parent}:{ENVIRON['PATH']}"
CHART = "ops/helm"
ETCD, API_SERVER = "http://127.0.0.1:2379", "https://127.0.0.1:6443"
PROCESSES = {"worker-urgent", "worker-normal", "archiver", "beat", "exporter", "api"}
OPTIONAL = ("console", "ingress", "replay", "serviceMonitor")
SERVICE_MONITOR = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "servicemonitors.monitoring.coreos.com"},
    "spec": {
        "group": "monitoring.coreos.com",
        "scope": "Namespaced",
        "names": {"plural": "servicemonitors", "kind": "ServiceMonitor"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {
                    "openAPIV3Schema": {
                        "type": "object",
                        "x-kubernetes-preserve-unknown-fields": True,
                    }
                },
            }
        ],
    },
}


class Cluster:
    def __init__(self, directory):
        self.directory = directory

    def run(self, *command, **options):
        home = str(self.directory)
        return run(*command, HOME=home, KUBECONFIG=f"{home}/kubeconfig", **options)

    def create(self, thing, *options, check=True):
        return self.run(
            "kubectl", "create", "-f", "-", *options, input=json.dumps(thing), check=check
        )

    def get(self, kinds, namespace):
        found = self.run("kubectl", "get", kinds, "--namespace", namespace, "-o", "json")
        return {each["metadata"]["name"]: each for each in json.loads(found.stdout)["items"]}

    def pods(self, namespace):
        """The template of each workload's pods, by component."""
        specs = [each["spec"] for each in self.get("deployments,jobs,cronjobs", namespace).values()]
        pods = [each.get("jobTemplate", {"spec": each})["spec"]["template"] for each in specs]
        return {pod["metadata"]["labels"]["app.kubernetes.io/component"]: pod for pod in pods}

    def restrict(self, namespace):
        labels = {
            f"pod-security.kubernetes.io/{each}": "restricted" for each in ("enforce", "warn")
        }
        metadata = {"name": namespace, "labels": labels}
        self.create({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
        self.run("kubectl", "create", "serviceaccount", "default", "--namespace", namespace)

    def deploy(self, namespace, *options, release="notify"):
        command = ("helm", "upgrade", "--install", release, CHART, "--namespace", namespace)
        done = self.run(*command, *options)
        assert "warning" not in done.stderr.lower()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    directory, token = tmp_path_factory.mktemp("cluster"), secrets.token_hex()
    (directory / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    run("openssl", "genrsa", "-out", directory / "accounts.key", "2048")
    servers = {
        "etcd": f"--data-dir etcd --listen-client-urls {ETCD} --advertise-client-urls {ETCD}",
        "kube-apiserver": f"--etcd-servers {ETCD} --bind-address 127.0.0.1"
        " --advertise-address 127.0.0.1 --endpoint-reconciler-type none --cert-dir certs"
        " --token-auth-file tokens.csv --service-account-issuer https://localhost"
        " --service-account-key-file accounts.key --service-account-signing-key-file accounts.key"
        " --service-cluster-ip-range 10.96.0.0/24",
    }
    cluster = Cluster(directory)
    with ExitStack() as stack:
        for program, options in servers.items():
            log = stack.enter_context((ROOT / f"var/log/{program}.log").open("w"))
            server = subprocess.Popen(
                [program, *options.split()], cwd=directory, env=ENVIRON, stdout=log, stderr=log
            )
            stack.enter_context(server)
            stack.callback(server.kill)
        certificate = directory / "certs/apiserver.crt"
        eventually(certificate.exists, "the API server's certificate")
        for line in (
            f"set-cluster test --server {API_SERVER} --certificate-authority {certificate}",
            f"set-credentials admin --token {token}",
            "set-context test --cluster test --user admin",
            "use-context test",
        ):
            cluster.run("kubectl", "config", *line.split())
        ask = ("kubectl", "get", "--raw", "/readyz")
        eventually(lambda: not cluster.run(*ask, check=False).returncode, "the API server", 180)
        cluster.create(SERVICE_MONITOR)
        cluster.run("kubectl", "wait", "--for", "condition=established", "crd", "--all")
        yield cluster


@pytest.fixture(scope="module")
def everything(cluster):
    """A release with the shipped configuration and every option; returns Helm's options."""
    values = cluster.directory / "config.json"
    values.write_text(run("ops/helm/config-values", "config").stdout)
    options = ["--values", values, *(f"--set={name}.enabled=true" for name in OPTIONAL)]
    options += ["--set=secrets.files=files", "--set=env.NOTIFY_ARCHIVE_MAX_BACKLOG=2000000"]
    options += ["--set=secrets.prepare=setup"]
    cluster.restrict("everything")
    cluster.deploy("everything", *options)
    return options


def test_the_chart_passes_the_linter_and_refuses_a_misspelt_value(cluster):
    cluster.run("helm", "lint", "--strict", CHART)
    done = cluster.run("helm", "template", CHART, "--set", "ingres.enabled=true", check=False)
    assert (done.returncode, "ingres" in done.stderr) == (1, True)


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        ("image: {tag: 2.0}", "image.tag: must be a string"),
        ("image: {tag: 0123456}", "image.tag: must be a string"),
        ("image: {tag: null}", "tag"),
        ("image: {pullSecrets: [{secret: a}]}", "pullSecrets"),
        ("--set=env.SMS_FROM=+15550100123", "env.SMS_FROM: must be a string"),
        ("env: {COUNTRY: NO}", "env.COUNTRY: must be a string"),
        ("env: {NOTIFY_REDIS_PREFIX: 007}", "PREFIX: must be a string"),
        ("env: {NOTIFY_ALLOWLIST_RECIPIENTS: [+15550100123]}", "RECIPIENTS: must be a string"),
        ("env: {NOTIFY_ARCHIVE_URL: 'sqlite:///a'}", "would be lost with its pod"),
        ("podAnnotations: {version: 1.10}", "podAnnotations.version: must be a string"),
        ("replay: {enabled: true, options: --by 'a b'}", "replay.options: must be words"),
        ("smtp: {enabled: true}", "smtp: set tlsSecret or"),
        ("backup: {schedule: null}", "schedule"),
        ("processes: {api: {stopTimeout: null}}", "stopTimeout"),
    ],
)
def test_a_value_that_would_be_changed_is_refused(cluster, values, problem):
    option = values if values.startswith("--") else "--values=-"
    done = cluster.run("helm", "template", CHART, option, input=values, check=False)
    assert (done.returncode, problem in done.stderr) == (1, True), done.stderr


def test_values_arrive_as_they_were_meant(cluster, tmp_path):
    def deployed(values):
        (tmp_path / "values.yaml").write_text(values)
        cluster.deploy("values", "--values", tmp_path / "values.yaml")
        return cluster.pods("values")["archiver"]

    cluster.restrict("values")
    pod = deployed("""
        image: {tag: "0123456", pullSecrets: [{name: one}, two]}
        env: {SMS_FROM: "+15550100123", NOTIFY_BROKER_RETRY_DELAYS: [1, 5],
          NOTIFY_API_FAIRNESS: false, SMTP_PORT: 587, OTEL_SDK_DISABLED: true,
          NOTIFY_ALERTMANAGER: {ops: {duplicate_window: 60}}}
        replay: {enabled: false, options: null}
        config: null
        podAnnotations: {prometheus.io/scrape: true}
        nodeSelector: {spot: false}
        ingress: {enabled: true, annotations: {redirect: true}}
        serviceMonitor: {enabled: true, labels: {scraped: true}}
        podSecurityContext: null
        extraVolumes: [{name: a, emptyDir: {}}, {name: b, persistentVolumeClaim: {claimName: b}}]
        extraVolumeMounts: [{name: a, mountPath: /a}, {name: b, mountPath: /b}]
    """)
    spec, (container,) = pod["spec"], pod["spec"]["containers"]
    assert container["image"] == "notify:0123456"
    assert spec["imagePullSecrets"] == [{"name": "one"}, {"name": "two"}]
    assert pod["metadata"]["annotations"]["prometheus.io/scrape"] == "true"
    assert spec["nodeSelector"] == {"spot": "false"}
    assert spec["securityContext"].keys() == {"runAsNonRoot", "seccompProfile"}
    assert {(each["name"], each["value"]) for each in container["env"]} >= {
        ("SMS_FROM", "+15550100123"),
        ("NOTIFY_BROKER_RETRY_DELAYS", "[1,5]"),
        ("NOTIFY_API_FAIRNESS", "false"),
        ("SMTP_PORT", "587"),
        ("OTEL_SDK_DISABLED", "true"),
        ("NOTIFY_EPHEMERAL_MOUNTS", "/tmp:/var/lib/notify:/dev/shm:/a"),
    }
    pod = deployed("podSecurityContext: {seccompProfile: {type: Localhost, localhostProfile: own}}")
    assert pod["spec"]["securityContext"]["seccompProfile"]["localhostProfile"] == "own"


def test_the_guides_commands_install_it_without_replay_or_ingress(cluster, tmp_path):
    (tmp_path / "ops").symlink_to(ROOT / "ops")
    (tmp_path / "config").symlink_to(ROOT / "config")
    (tmp_path / "notify.env").write_text("NOTIFY_REDIS_URL=redis://redis.internal/0\n")
    for command in commands(ROOT / "ops/guides/containers.md", "Install on Kubernetes"):
        if not command.line.startswith("docker "):
            cluster.run("sh", "-c", command.line, cwd=tmp_path)
    assert cluster.pods("notify").keys() == PROCESSES | {"prepare", "backup"}
    assert cluster.get("ingresses,servicemonitors", "notify") == {}

    for section in ("Keys and users on Kubernetes", "Restore on Kubernetes"):
        for command in commands(ROOT / "ops/guides/containers.md", section):
            cluster.run("bash", "-o", "pipefail", "-c", command.line, cwd=tmp_path, PATH=PATH)
    access = cluster.get("secrets", "notify")["notify-access"]
    assert access["data"].keys() == {"api-keys.toml", "console-users.toml"}
    (restore,) = cluster.get("jobs", "notify")["restore"]["spec"]["template"]["spec"]["containers"]
    assert restore["args"][:2] == ["schedule", "apply"]
    parse(restore["args"])


def test_default_values_and_the_longest_release_name_install(cluster):
    cluster.restrict("long")
    cluster.deploy("long", release="x" * 53)


def test_every_pod_is_admitted_at_the_restricted_level(cluster, everything):
    def admit(template):
        pod = {"apiVersion": "v1", "kind": "Pod", **template}
        pod["metadata"] |= {"name": "trial", "namespace": "everything"}
        return cluster.create(pod, "--dry-run=server", check=False)

    pods = cluster.pods("everything")
    assert pods.keys() == PROCESSES | {"prepare", "backup", "replay"}
    for pod in pods.values():
        assert admit(pod).stderr == ""
        assert pod["spec"]["containers"][0]["resources"]["requests"].keys() == {"cpu", "memory"}
    del pod["spec"]["securityContext"]
    assert "violates PodSecurity" in admit(pod).stderr


def test_a_pods_files_variables_arguments_and_ports_fit_notify(cluster, everything, tmp_path):
    pods, data = (
        cluster.pods("everything"),
        cluster.get("configmaps", "everything")["notify"]["data"],
    )
    volumes = {each["name"]: each for each in pods["api"]["spec"]["volumes"]}
    for item in volumes["config"]["configMap"]["items"]:
        path = tmp_path / item["path"]
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(data[item["key"]])
        assert path.read_text() == (ROOT / "config" / item["path"]).read_text()

    for name, pod in pods.items():
        (container,) = pod["spec"]["containers"]
        parse(container["args"])
        sources = [each["secretRef"]["name"] for each in container["envFrom"]]
        assert sources == (["notify", "setup"] if name == "prepare" else ["notify"])
        variables = {each["name"]: each["value"] for each in container["env"]}
        settings = load_settings(tmp_path, variables)
        assert settings.archive.max_backlog == 2_000_000
        assert int(variables["NOTIFY_STOP_TIMEOUT"]) == pod["spec"]["terminationGracePeriodSeconds"]
        if name in PROCESSES:
            ports = {each["name"]: each["containerPort"] for each in container["ports"]}
            assert ports["metrics"] == settings.metrics.port(container["args"][-1])
            probes = [container[f"{kind}Probe"]["httpGet"] for kind in ("liveness", "readiness")]
            assert [each["path"] for each in probes if each["port"] in ports] == ["/live", "/ready"]
    check = (sys.executable, "-m", "notify", "--config", tmp_path, "config", "check")
    assert "templates are valid" in run(*check, **variables).stdout


@pytest.mark.parametrize(
    ("value", "served"),
    [("tlsSecret=mail", {587: "listen", 465: "listen_tls"}), ("withoutTls=true", {587: "listen"})],
)
def test_smtp_has_a_service_and_only_the_api_gets_its_key(cluster, value, served):
    namespace = f"smtp-{len(served)}"
    cluster.restrict(namespace)
    cluster.deploy(namespace, "--set=smtp.enabled=true", f"--set=smtp.{value}")
    pods = cluster.pods(namespace)
    (api,) = pods["api"]["spec"]["containers"]
    smtp = load_settings(ROOT / "config", {e["name"]: e["value"] for e in api["env"]}).smtp
    smtp.check_tls()
    ports = {each["name"]: each["containerPort"] for each in api["ports"]}
    service = cluster.get("services", namespace)["notify-smtp"]["spec"]
    assert service["selector"].items() <= pods["api"]["metadata"]["labels"].items()
    assert {each["port"]: f"[::]:{ports[each['targetPort']]}" for each in service["ports"]} == {
        port: getattr(smtp, key) for port, key in served.items()
    }
    holders = {name for name, pod in pods.items() if '"secretName": "mail"' in json.dumps(pod)}
    assert (holders, smtp.without_tls) == (({"api"}, False) if 465 in served else (set(), True))
    mounts = {each["mountPath"] for each in api["volumeMounts"]}
    assert {
        str(Path(each).parent) for each in (smtp.certificate, smtp.private_key) if each
    } <= mounts


@pytest.mark.parametrize(("code", "expected"), [(0, 0), (1, 0), (5, 0), (4, 4)])
def test_a_replay_that_finds_nothing_succeeds(cluster, everything, tmp_path, code, expected):
    (container,) = cluster.pods("everything")["replay"]["spec"]["containers"]
    (tmp_path / "notify").write_text(f'#!/bin/sh\necho "$@"\nexit {code}\n')
    (tmp_path / "notify").chmod(0o755)
    done = run(*container["command"], *container["args"], check=False, PATH=f"{tmp_path}:/bin")
    unit = (ROOT / "systemd/notify-replay.service").read_text().replace("\\\n", "")
    assert shlex.join(done.stdout.split()) in " ".join(unit.split())
    assert done.returncode == expected


def test_selectors_find_their_pods_and_the_ingress_has_two_paths(cluster, everything):
    def selected(selector):
        labels = {name: pod["metadata"]["labels"] for name, pod in pods.items()}
        return {name for name in labels if selector.items() <= labels[name].items()}

    pods, services = cluster.pods("everything"), cluster.get("services", "everything")
    assert {name: selected(each["spec"]["selector"]) for name, each in services.items()} == {
        "notify-api": {"api"},
        "notify-console": {"api"},
        "notify-metrics": PROCESSES,
    }
    budgets = cluster.get("poddisruptionbudgets", "everything")
    assert {
        name: selected(each["spec"]["selector"]["matchLabels"]) for name, each in budgets.items()
    } == {f"notify-{name}": {name} for name in PROCESSES}
    monitor = cluster.get("servicemonitors", "everything")["notify"]["spec"]
    labels = services["notify-metrics"]["metadata"]["labels"]
    assert monitor["selector"]["matchLabels"].items() <= labels.items()
    (rule,) = cluster.get("ingresses", "everything")["notify"]["spec"]["rules"]
    paths = {each["path"]: each["backend"]["service"]["name"] for each in rule["http"]["paths"]}
    assert paths == {"/receipts/": "notify-api", "/p/": "notify-api"}


def test_an_upgrade_prepares_again_and_restarts_only_for_a_reason(cluster, everything):
    def upgrade(*options):
        before, jobs = cluster.pods("everything"), cluster.get("jobs", "everything")
        cluster.deploy("everything", *everything, *options)
        (job,) = cluster.get("jobs", "everything")
        assert job not in jobs
        after = cluster.pods("everything")
        return {name for name in PROCESSES if after[name] != before[name]}

    assert upgrade(r"--set=config.categories\.toml=# none") == set()
    assert upgrade(r"--set=config.channels/inbox\.toml=# defaults") == PROCESSES
    assert upgrade("--set=image.tag=20270101") == PROCESSES
    assert cluster.pods("everything")["api"]["spec"]["containers"][0]["image"] == "notify:20270101"
    cluster.run("helm", "rollback", "notify", "--namespace", "everything")
