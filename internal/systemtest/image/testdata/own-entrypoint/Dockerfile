FROM rabbitmq:3-management
ENV RABBITMQ_PID_FILE=/tmp/rabbitmq.pid
RUN mkdir /data && chown rabbitmq /data && \
    echo '# The data have a volume of their own.\nMNESIA_BASE=/data' > /etc/rabbitmq/rabbitmq-env.conf
COPY entrypoint.sh /entrypoint.sh
ENTRYPOINT ["sh", "/entrypoint.sh"]
CMD ["rabbitmq-server"]
