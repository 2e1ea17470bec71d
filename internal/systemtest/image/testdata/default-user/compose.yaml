# A hardened setup: a default user, an arbitrary uid, and a read-only root.
services:
  broker:
    image: rabbitmq:3-management
    hostname: broker
    user: "4711:4711"
    read_only: true
    environment:
      RABBITMQ_DEFAULT_USER: shop
      RABBITMQ_DEFAULT_PASS: s3cret-word
      RABBITMQ_DEFAULT_VHOST: sales
      RABBITMQ_NODENAME: sales@broker
      RABBITMQ_ERLANG_COOKIE: not-needed-any-more
    ports: ["5672:5672"]
    healthcheck:
      test: [CMD-SHELL, "rabbitmq-diagnostics -q ping && rabbitmq-diagnostics -q check_port_connectivity"]
      interval: 10s
