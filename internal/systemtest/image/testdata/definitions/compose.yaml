# Definitions at the start. The data are in a directory of the host, which root owns at first.
services:
  rabbitmq:
    image: rabbitmq:3-management
    ports: ["5672:5672"]
    volumes:
      - ./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro
      - ./enabled_plugins:/etc/rabbitmq/enabled_plugins:ro
      - ./definitions.json:/etc/rabbitmq/definitions.json:ro
      - ./data:/var/lib/rabbitmq/mnesia
      - ./logs:/var/log/rabbitmq
    healthcheck:
      test: [CMD, rabbitmqctl, node_health_check]
