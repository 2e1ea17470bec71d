# A script polls the broker, declares its topology, and passes the stop signal on.
services:
  rabbitmq:
    image: rabbitmq:3-management
    command: [bash, /scripts/start.sh]
    environment:
      RABBITMQ_PID_FILE: /tmp/broker.pid
    ports: ["5672:5672"]
    volumes: ["./start.sh:/scripts/start.sh:ro"]
    healthcheck:
      test: [CMD-SHELL, "rabbitmq-diagnostics -q check_running && rabbitmq-diagnostics -q check_local_alarms"]
