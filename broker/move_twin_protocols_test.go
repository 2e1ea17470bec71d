package broker_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	azure "github.com/Azure/go-amqp"
	"github.com/tidwall/gjson"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// This file has a trial's verbs for the HTTP API, AMQP 1.0, STOMP and MQTT.

var httpVerbs = map[string]verb{
	// The field message_bytes is left out. It counts the stored bytes, and a moved message also stores its origin.
	"show": func(c *trialClient, _ []string) string {
		return c.http("GET", c.path(""), "", "{messages,messages_ready,messages_unacknowledged,messages_delayed,consumers,state}")
	},
	"await": func(c *trialClient, words []string) string {
		return c.awaitFields("[messages_ready,messages_unacknowledged]", words)
	},
	"totals": func(c *trialClient, words []string) string {
		return c.awaitFields("message_stats.[publish,deliver,ack]", words)
	},
	"policy": func(c *trialClient, words []string) string {
		return c.http("PUT", "policies/%2f/"+c.id, fmt.Sprintf(`{"pattern":"^%s$","definition":{%q:%s}}`, c.name, words[0], words[1]), "")
	},
	"http-get": func(c *trialClient, words []string) string {
		return c.http("POST", c.path("/get"), fmt.Sprintf(`{"count":1,"ackmode":%q,"encoding":"auto"}`, words[0]), "#.[payload,redelivered,message_count]")
	},
	"http-publish": func(c *trialClient, words []string) string {
		body := fmt.Sprintf(`{"routing_key":%q,"payload":%q,"payload_encoding":"string","properties":{}}`, c.name, words[0])
		return c.http("POST", "exchanges/%2f/amq.default/publish", body, "routed")
	},
	"http-purge": func(c *trialClient, _ []string) string { return c.http("DELETE", c.path("/contents"), "", "") },
	"http-delete": func(c *trialClient, words []string) string {
		if len(words) > 0 {
			return c.http("DELETE", c.path("?"+words[0]+"=true"), "", "")
		}
		return c.http("DELETE", c.path(""), "", "")
	},
	"browse": func(c *trialClient, _ []string) string {
		return c.http("GET", c.path("/messages"), "", "messages.#.[id,payload,state,redelivered]")
	},
	"choose": func(c *trialClient, words []string) string {
		status, text := bt.Try(c.t, c.at, bt.Guest, "GET", c.path("/messages"), "")
		c.deletion = gjson.Get(text, fmt.Sprintf(`{queue_tag,"ids":messages.#(payload==%q)#.id}`, words[0])).Raw
		return httpAnswer(status, c.deletion, "ids")
	},
	"delete-chosen": func(c *trialClient, _ []string) string {
		return c.http("POST", c.path("/messages/delete"), c.deletion, "messages")
	},
	"move-out": func(c *trialClient, _ []string) string {
		return c.http("POST", c.path("/messages/move"), fmt.Sprintf(`{"to":%q}`, c.side), "@this")
	},
	"start-move-out": func(c *trialClient, _ []string) string {
		return c.http("PUT", "moves/%2f/"+c.id, fmt.Sprintf(`{"queue":%q,"to":%q}`, c.name, c.side), "queue")
	},
	"move-in": func(c *trialClient, _ []string) string {
		return c.http("POST", "queues/%2f/"+c.side+"/messages/move", fmt.Sprintf(`{"to":%q}`, c.name), "@this")
	},
	"delayed": func(c *trialClient, _ []string) string {
		status, text := bt.Try(c.t, c.at, bt.Guest, "GET", c.path("/delayed"), "")
		if c.delayedIDs == nil {
			c.delayedIDs = make(map[string]string)
		}
		for _, m := range gjson.Get(text, "messages").Array() {
			c.delayedIDs[m.Get("payload").Str] = m.Get("id").Str
		}
		return httpAnswer(status, text, "messages.#.[payload,state]")
	},
	"end-delay": func(c *trialClient, words []string) string {
		body := `{"all":true}`
		if len(words) > 1 {
			body = fmt.Sprintf(`{"ids":[%q]}`, c.delayedIDs[words[1]])
		}
		return c.http("POST", c.path("/delayed/"+words[0]), body, "messages")
	},
}

func (q *trial) path(rest string) string { return "queues/%2f/" + q.name + rest }

// http sends a request, and returns its status with the fields that a gjson path selects.
func (q *trial) http(method, path, body, fields string) string {
	status, text := bt.Try(q.t, q.at, bt.Guest, method, path, body)
	return httpAnswer(status, text, fields)
}

func httpAnswer(status int, text, fields string) string {
	if status < http.StatusOK || status >= http.StatusMultipleChoices {
		return fmt.Sprint(status, " ", strings.TrimSpace(text))
	}
	return fmt.Sprint(status, " ", strings.TrimSpace(gjson.Get(text, fields).Raw))
}

func (q *trial) awaitFields(fields string, values []string) string {
	want := "200 [" + strings.Join(values, ",") + "]"
	wait.Until(q.t, "the queue's "+fields, func() error {
		if got := q.http("GET", q.path(""), "", fields); got != want {
			return fmt.Errorf("got %s, want %s, after %q", got, want, q.answers)
		}
		return nil
	})
	return "ok"
}

// otherProtocols holds a trial's clients of AMQP 1.0, STOMP and MQTT.
type otherProtocols struct {
	amqp10   *azure.Conn
	sender   *azure.Sender
	receiver *azure.Receiver
	received map[string]*azure.Message // by body

	stomp     *stomptest.Client
	lastFrame stomptest.Frame

	device, publisher *mqtttest.Client
	lastPacket        mqtttest.Packet
}

var protocolVerbs = map[string]verb{
	"1.0-attach": func(c *trialClient, _ []string) string {
		ctx, options := c.patience(), &azure.ConnOptions{SASLType: azure.SASLTypeAnonymous()}
		c.amqp10 = bt.ValueOf[*azure.Conn](c.t)(azure.Dial(ctx, "amqp://"+c.at.AMQPAddr().String(), options))
		session := bt.ValueOf[*azure.Session](c.t)(c.amqp10.NewSession(ctx, nil))
		c.sender = bt.ValueOf[*azure.Sender](c.t)(session.NewSender(ctx, "/queues/"+c.name, nil))
		c.receiver = bt.ValueOf[*azure.Receiver](c.t)(session.NewReceiver(ctx, "/queues/"+c.name, &azure.ReceiverOptions{Credit: -1}))
		c.received = make(map[string]*azure.Message)
		return "ok"
	},
	"1.0-send": func(c *trialClient, words []string) string {
		return c.answer(c.sender.Send(c.patience(), azure.NewMessage([]byte(words[0])), nil))
	},
	"1.0-receive": func(c *trialClient, _ []string) string {
		bt.Must(c.t, c.receiver.IssueCredit(1))
		m := bt.ValueOf[*azure.Message](c.t)(c.receiver.Receive(c.patience(), nil))
		c.received[string(m.GetData())] = m
		return fmt.Sprintf("%s %+v", m.GetData(), m.Header)
	},
	"1.0-accept": func(c *trialClient, words []string) string {
		return c.answer(c.receiver.AcceptMessage(c.patience(), c.received[words[0]]))
	},
	"1.0-release": func(c *trialClient, words []string) string {
		return c.answer(c.receiver.ReleaseMessage(c.patience(), c.received[words[0]]))
	},

	"stomp-connect": func(c *trialClient, _ []string) string {
		c.stomp = stomptest.Dial(c.t, c.at.Addr("stomp").String()).Login()
		return "ok"
	},
	"stomp-send": func(c *trialClient, words []string) string {
		c.stomp.Do("SEND destination:/amq/queue/"+c.name, words[0])
		return "ok"
	},
	"stomp-subscribe": func(c *trialClient, _ []string) string {
		return c.sendFrame("SUBSCRIBE id:1 ack:client-individual prefetch-count:1 destination:/amq/queue/" + c.name)
	},
	"stomp-ack":  func(c *trialClient, _ []string) string { return c.sendFrame("ACK id:" + c.lastFrame.Get("ack")) },
	"stomp-nack": func(c *trialClient, _ []string) string { return c.sendFrame("NACK id:" + c.lastFrame.Get("ack")) },
	"stomp-next": func(c *trialClient, _ []string) string {
		c.lastFrame = c.stomp.Expect("MESSAGE")
		return fmt.Sprintf("%s redelivered=%s", c.lastFrame.Body, c.lastFrame.Get("redelivered"))
	},

	"mqtt-connect": func(c *trialClient, _ []string) string {
		isFirst := c.device == nil
		c.device = c.dialMQTT().Connect("receive-maximum=1 session-expiry=3600 client=" + c.id)
		if isFirst {
			c.device.Subscribe(c.id + ":2")
			c.publisher = c.dialMQTT().Connect("clean=1")
		}
		return "ok"
	},
	"mqtt-publish": func(c *trialClient, words []string) string {
		c.publisher.Publish(fmt.Sprintf("topic=%s payload=%s qos=%s", c.id, words[0], words[1]))
		return "ok"
	},
	"mqtt-next": func(c *trialClient, _ []string) string {
		c.lastPacket = c.device.Expect("PUBLISH")
		return fmt.Sprint(c.lastPacket.Get("payload"), " qos=", c.lastPacket.Get("qos"), " dup=", c.lastPacket.Get("dup"))
	},
	"mqtt-ack": func(c *trialClient, _ []string) string {
		id := " id=" + c.lastPacket.Get("id")
		if c.lastPacket.Number("qos") == 1 {
			c.device.Send("PUBACK" + id)
			return "ok"
		}
		c.device.Send("PUBREC" + id)
		c.device.Expect("PUBREL" + id)
		c.device.Send("PUBCOMP" + id)
		return "ok"
	},
}

func (q *trial) patience() context.Context {
	ctx, cancel := context.WithTimeout(q.t.Context(), wait.Patience)
	q.t.Cleanup(cancel)
	return ctx
}

func (q *trial) sendFrame(head string) string {
	q.stomp.Send(head)
	return "ok"
}

func (q *trial) dialMQTT() *mqtttest.Client { return mqtttest.Dial(q.t, q.at.Addr("mqtt").String(), 5) }

func (q *trial) closeOtherProtocols() {
	if q.amqp10 != nil {
		bt.Must(q.t, q.amqp10.Close())
	}
	if q.stomp != nil {
		q.stomp.Do("DISCONNECT")
	}
	if q.device != nil {
		q.device.Disconnect()
	}
}
