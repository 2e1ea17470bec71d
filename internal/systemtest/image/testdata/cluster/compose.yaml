# A cluster in RabbitMQ's terms: a list of nodes, and a shared cookie.
x-broker: &broker
  image: rabbitmq:3-management
  environment:
    RABBITMQ_ERLANG_COOKIE: KXWQPLZMNRTVBHDGCJSYFAEUOI473920
  ports: ["0:5672"]
  volumes: ["./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro"]
services:
  north: {<<: *broker, hostname: north}
  south: {<<: *broker, hostname: south}
  west: {<<: *broker, hostname: west}
