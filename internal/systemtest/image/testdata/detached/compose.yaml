# A script configures a detached broker, stops it in both ways, and runs it in the foreground.
services:
  rabbitmq:
    build: .
    hostname: dev
    ports: ["5672:5672"]
