# AMQP and the management API over TLS only. The test creates the certificates.
services:
  rabbitmq:
    image: rabbitmq:3-management
    ports: ["5671:5671", "15671:15671"]
    volumes:
      - ./20-tls.conf:/etc/rabbitmq/conf.d/20-tls.conf:ro
      - ./certs:/certs:ro
    healthcheck:
      test: [CMD, rabbitmq-diagnostics, -q, check_port_listener, "5671"]
