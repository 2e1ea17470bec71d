FROM rabbitmq:3-management
COPY start.sh /usr/local/bin/start.sh
RUN chmod 755 /usr/local/bin/start.sh && chown -R rabbitmq:rabbitmq /etc/rabbitmq
USER rabbitmq
HEALTHCHECK --interval=10s CMD rabbitmqctl status || exit 1
ENTRYPOINT ["start.sh"]
