# The smallest setup: guest, a named volume, and no host name.
services:
  rabbitmq:
    image: rabbitmq:3-management
    ports: ["5672:5672", "15672:15672", "15692:15692"]
    volumes: ["queues:/var/lib/rabbitmq"]
volumes:
  queues:
