package management

import (
	"io"
	"net"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestMetricsCountMQTTSessionsRetainedMessagesAndDrops(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.MQTT = "127.0.0.1:0" })
	bt.AwaitFormed(t, b)
	conn, err := net.Dial("tcp", b.Addr("mqtt").String())
	bt.Must(t, err)
	defer conn.Close()
	bt.Must(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	const connect, subscribe, retain = "\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01c", "\x82\x08\x00\x01\x00\x03a/+\x00", "\x31\x05\x00\x01bhi"
	_, err = io.WriteString(conn, connect+subscribe+retain)
	bt.Must(t, err)
	_, err = io.ReadFull(conn, make([]byte, 4+5)) // CONNACK and SUBACK
	bt.Must(t, err)
	bt.NewClient(t, b).Send("amq.topic", "a.+", amqp091.Publishing{}) // MQTT forbids a wildcard in a topic.

	expectSeries(t, b, "mqtt_sessions", "1")
	expectSeries(t, b, "mqtt_retained_messages", "1")
	expectSeries(t, b, "mqtt_messages_dropped_total",
		`{reason="no_topic"} 1`, `{reason="slow_client"} 0`, `{reason="expired"} 0`, `{reason="too_large"} 0`, `{reason="session_ended"} 0`,
		`{reason="will_refused"} 0`, `{reason="replaced_connection"} 0`)
}
