# Stand-ins for the official images that compose.yaml names, from Debian's packages. Each has the
# official one's user, entry point, variables, paths and signal, as far as compose.yaml uses them.
FROM debian:13-slim AS servers
RUN mkdir /etc/postgresql-common && \
    echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.conf && \
    apt-get update && \
    DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
        -o Dpkg::Options::=--force-confold postgresql-17 rabbitmq-server redis-server && \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb /var/lib/rabbitmq /etc/rabbitmq
ENV LANG=C.UTF-8
COPY entrypoint /usr/local/bin/docker-entrypoint.sh
ENTRYPOINT ["docker-entrypoint.sh"]

FROM servers AS rabbitmq
ENV PATH=/usr/lib/rabbitmq/bin:$PATH HOME=/var/lib/rabbitmq
RUN usermod --non-unique --uid 999 rabbitmq && \
    install -d -o rabbitmq -g rabbitmq -m 1777 /var/lib/rabbitmq /var/log/rabbitmq /etc/rabbitmq/conf.d && \
    echo '[rabbitmq_management,rabbitmq_prometheus].' >/etc/rabbitmq/enabled_plugins && \
    printf '%s\n' 'loopback_users.guest = false' 'log.console = true' >/etc/rabbitmq/conf.d/10-defaults.conf
VOLUME /var/lib/rabbitmq
CMD ["rabbitmq-server"]

FROM servers AS redis
RUN usermod --non-unique --uid 999 redis && install -d -o redis -g redis /data
VOLUME /data
WORKDIR /data
CMD ["redis-server"]

FROM servers AS postgres
ENV PATH=$PATH:/usr/lib/postgresql/17/bin PGDATA=/var/lib/postgresql/data
RUN usermod --non-unique --uid 999 postgres && \
    install -d -o postgres -g postgres -m 1777 "$PGDATA" /var/run/postgresql && \
    echo "listen_addresses = '*'" >>/usr/share/postgresql/17/postgresql.conf.sample
VOLUME /var/lib/postgresql/data
STOPSIGNAL SIGINT
CMD ["postgres"]
