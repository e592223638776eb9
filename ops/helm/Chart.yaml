apiVersion: v2
name: notify
description: Notify's processes, on RabbitMQ, Redis and PostgreSQL that you already have
type: application
version: 0.10.0
appVersion: 0.10.0
