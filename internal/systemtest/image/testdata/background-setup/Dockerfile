FROM rabbitmq:3-management
ENV RABBITMQ_PID_FILE=/var/lib/rabbitmq/mnesia/rabbitmq
RUN rabbitmq-plugins enable --offline rabbitmq_management rabbitmq_prometheus
COPY start.sh /start.sh
RUN chmod +x /start.sh
CMD ["/start.sh"]
