# A script adds a user in the background, while the broker starts in the foreground.
services:
  rabbitmq:
    build: .
    environment:
      APP_USER: worker
      APP_PASSWORD: pick-and-pack
    ports: ["5672:5672"]
