# Notify's image. Build it in the root of a checkout, with Docker or buildah:
#
#     docker build --file ops/container/Dockerfile --tag notify:local .
#
# BASE_IMAGE is a Debian or Ubuntu. If it has no Python 3.11 or later with venv, apt installs it.
ARG BASE_IMAGE=debian:12-slim

FROM ${BASE_IMAGE} AS base
RUN if ! python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; then \
        apt-get update && \
        DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
            ca-certificates python3 python3-venv && \
        rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb; \
    fi


FROM base AS build
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1
WORKDIR /source
# The dependencies come first, so that a change of the code reuses their layer. The lock includes
# "aws" and "otel". The two folders that are not compiled are large tables which Notify never imports.
COPY ops/requirements-run.lock ops/
RUN python3 -m venv /opt/notify && \
    /opt/notify/bin/pip install --no-compile --no-deps --require-hashes -r ops/requirements-run.lock && \
    /opt/notify/bin/python -m compileall -q -j 0 -x 'phonenumbers/(geo|carrier)data' /opt/notify/lib
COPY . .
RUN chmod -R a+rX . && \
    bash -c 'here=$PWD/ops && source ops/installer/installing && backend_lock' >backend.lock && \
    /opt/notify/bin/pip install --no-deps --require-hashes --only-binary :all: --target backend -r backend.lock && \
    PYTHONPATH=backend /opt/notify/bin/python -m hatchling build -t wheel -d dist && \
    /opt/notify/bin/pip install --no-index --no-deps dist/*.whl && \
    rm -rf /opt/notify/share && \
    ln -sr /opt/notify/lib/python3*/site-packages/notify/share /opt/notify/share


FROM base
COPY --from=build /opt/notify /opt/notify
# The default configuration has the sandbox as its providers; mount yours over it. compose.yaml
# starts from the copy in which the optional channels are switched on.
RUN groupadd --gid 10001 notify && \
    useradd --uid 10001 --gid notify --home-dir /var/lib/notify --shell /usr/sbin/nologin notify && \
    install -d -o notify -g notify -m 755 /var/lib/notify && \
    cp -R /opt/notify/share/config /etc/notify && \
    cp -R /opt/notify/share/config /etc/notify-all-channels && \
    mv /etc/notify-all-channels/channels/optional/*.toml /etc/notify-all-channels/channels/

# ops/guides/containers.md explains these. /proc/1/fd/2 is the container's log.
ENV PATH=/opt/notify/bin:$PATH \
    GLIBC_TUNABLES=glibc.malloc.arena_max=2:glibc.malloc.tcache_count=0 \
    NOTIFY_API_LISTEN=[::]:8460 \
    NOTIFY_CONFIG=/etc/notify \
    NOTIFY_CONTAINER=true \
    NOTIFY_LOG_AUDIT=/proc/1/fd/2 \
    NOTIFY_METRICS_ADDRESS=:: \
    NOTIFY_WAIT_FOR_SERVERS=true \
    PYTHONDONTWRITEBYTECODE=1 \
    STATE_DIRECTORY=/var/lib/notify
# A number, so that Kubernetes can verify that it is not root.
USER 10001:10001
WORKDIR /var/lib/notify
EXPOSE 8460
# The kernel would drop a SIGTERM that reaches PID 1 while Python starts. A blocked one waits.
ENTRYPOINT ["env", "--block-signal=TERM", "notify"]
CMD ["--help"]
