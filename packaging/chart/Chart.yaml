apiVersion: v2
name: mirrormq
description: A cluster of MirrorMQ, a replicated message broker for RabbitMQ's clients
version: 0.2.0
