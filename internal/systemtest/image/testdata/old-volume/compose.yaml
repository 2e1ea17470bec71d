# RabbitMQ has used this volume, under another host name.
services:
  rabbitmq:
    image: rabbitmq:3-management
    ports: ["5672:5672"]
    volumes: ["./data:/var/lib/rabbitmq"]
