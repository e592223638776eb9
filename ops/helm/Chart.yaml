apiVersion: v2
name: notify
description: Notify's processes, on RabbitMQ, Redis and PostgreSQL that you already have
type: application
version: 0.9.0
appVersion: 0.9.0
