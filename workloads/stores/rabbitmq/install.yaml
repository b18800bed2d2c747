rabbitmq:
  registry: { conda: rabbitmq-server }
  version: 4.2.5
