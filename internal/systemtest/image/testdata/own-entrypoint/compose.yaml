# An entry point writes the configuration from a secret. rabbitmq-env.conf moves the data to /data.
services:
  rabbitmq:
    build: .
    ports: ["5672:5672"]
    volumes:
      - ./password:/run/secrets/password:ro
      - store:/data
    healthcheck:
      test: [CMD, rabbitmq-diagnostics, check_port_connectivity]
volumes:
  store:
