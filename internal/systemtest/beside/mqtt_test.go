package beside

import (
	_ "embed"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var (
	//go:embed testdata/mqtt.txt
	mqttScripts string
	//go:embed testdata/mosquitto.txt
	mosquittoScripts string
	//go:embed testdata/dots.txt
	dotsScripts string
	//go:embed testdata/sparkplug.txt
	sparkplugScripts string

	withMosquitto = flag.Bool("mosquitto", false, "also run the slow tests of MQTT, and those that need mosquitto")
)

// TestMQTTSessions plays the scripts of testdata/mqtt.txt, which explains their form.
func TestMQTTSessions(t *testing.T) { playMQTT(t, mqttScripts, startMQTT(t, rabbitMQForMQTT, "")) }

// TestMQTTSessionsBeyondRabbitMQ has mosquitto as its peer.
func TestMQTTSessionsBeyondRabbitMQ(t *testing.T) {
	playMQTT(t, mosquittoScripts, startMQTT(t, mosquitto, ""))
}

func TestMQTTSessionsWithOrdinaryDots(t *testing.T) {
	playMQTT(t, dotsScripts, startMQTT(t, mosquitto, "mqtt.dots_separate_levels: false"))
}

func TestMQTTSessionsWithSparkplug(t *testing.T) {
	playMQTT(t, sparkplugScripts, startMQTT(t, rabbitMQForMQTT, "mqtt.sparkplug: true"))
}

func rabbitMQForMQTT(t *testing.T) launch.Program {
	program := peer.RabbitMQ(t)
	if !onRabbitMQ4() {
		testsupport.Impossible(t, "the scripts hold the answers of RabbitMQ 4")
	}
	return program
}

func mosquitto(t *testing.T) launch.Program {
	if err := launch.Installed(launch.Mosquitto{}); err != nil {
		testsupport.Impossible(t, err.Error())
	}
	return launch.Mosquitto{}
}

// startMQTT starts our broker or its peer. All but mosquitto get the setting, which is "" or "KEY: VALUE".
func startMQTT(t *testing.T, thePeer func(*testing.T) launch.Program, setting string) *launch.Broker {
	if !*onRabbitMQ {
		return launchMQTT(t, launch.MirrorMQ{Binary: systemtest.Binary(t)}, launch.Config{Args: []string{"--protocols", "{" + setting + "}"}})
	}
	program := thePeer(t)
	if _, is := program.(launch.Mosquitto); is {
		setting = ""
	}
	return launchMQTT(t, program, launch.Config{Settings: strings.Replace(setting, ":", " =", 1) + "\n"})
}

func launchMQTT(t *testing.T, program launch.Program, config launch.Config) *launch.Broker {
	config.Dir, config.HTTP, config.MQTT = t.TempDir(), true, true
	return systemtest.Start(t, program, config)
}

func playMQTT(t *testing.T, scripts string, b *launch.Broker) {
	for i, script := range strings.Split(scripts, "\n\n")[1:] {
		name, lines, _ := strings.Cut(strings.ReplaceAll(script, "@", fmt.Sprint("s", i)), "\n")
		t.Run(strings.TrimPrefix(name, "# "), func(t *testing.T) {
			s := mqttSession{asked: asked{t, b.HTTPURL(), b.URL()}, address: b.Config.MQTTAddress(), word: fmt.Sprint("s", i), clients: map[string]*mqtttest.Client{}}
			played := ""
			defer func() {
				if t.Failed() {
					t.Logf("the last line was: %s", played)
				}
			}()
			for line := range strings.Lines(lines) {
				played = strings.TrimSpace(line)
				s.play(played)
			}
		})
	}
}

type mqttSession struct {
	asked
	address, word string
	clients       map[string]*mqtttest.Client
	id            string // of the latest PUBLISH that a line with "<" has got
	channel       *amqp091.Channel
}

func (s *mqttSession) play(line string) {
	first, rest, _ := strings.Cut(strings.ReplaceAll(line, "$id", s.id), " ")
	parts := strings.Split(rest, " | ")
	switch first {
	case "ours", "theirs":
		if *onRabbitMQ == (first == "theirs") {
			s.play(rest)
		}
	case "api":
		s.become("GET", parts[0], "", 200, parts[1])
	case "PUT", "POST":
		if code, answer := s.ask(first, parts[0], strings.Join(parts[1:], "")); code >= 300 {
			s.Fatalf("got %d %s, want success", code, answer)
		}
	case "amqp":
		s.playAMQP(strings.Fields(rest))
	default:
		verb, rest, _ := strings.Cut(rest, " ")
		s.playClient(first, verb, rest)
	}
}

func (s *mqttSession) playClient(name, verb, rest string) {
	if version, err := strconv.ParseUint(strings.TrimPrefix(verb, "dial"), 10, 8); err == nil {
		s.clients[name] = mqtttest.Dial(s.TB, s.address, version)
		fields, want, _ := strings.Cut(rest, " | ")
		if !strings.HasPrefix(verb, "dial") {
			s.clients[name].Connect(fields+" client="+s.word+name, want)
		}
		return
	}
	if s.clients[name] == nil {
		s.playClient(name, "5", "clean=1")
	}
	c := s.clients[name]
	switch verb {
	case ">":
		c.Send(rest)
	case "<":
		if p := c.Expect(rest); p.Kind() == "PUBLISH" {
			s.id = p.Get("id")
		}
	case "subscribe":
		c.Subscribe(strings.Fields(rest)...)
	case "publish":
		c.Publish(rest)
	case "receive":
		c.Receive(rest)
	case "quiet":
		c.ExpectSilence()
	case "closed":
		c.ExpectClosed(rest)
	case "end":
		c.ExpectEnd()
	case "leave":
		c.Disconnect()
	case "vanish":
		s.must(c.Socket.Close())
	default:
		s.Fatalf("the verb %q is unknown", verb)
	}
}

// playAMQP takes a verb and its fields. The session's queue has the session's word as its name.
func (s *mqttSession) playAMQP(line mqtttest.Packet) {
	if s.channel == nil {
		connection, err := amqp091.Dial(s.amqp)
		s.must(err)
		s.Cleanup(func() { connection.Close() })
		s.channel, err = connection.Channel()
		s.must(err)
	}
	switch line.Kind() {
	case "bind":
		_, err := s.channel.QueueDeclare(s.word, false, false, true, false, nil)
		s.must(err)
		s.must(s.channel.QueueBind(s.word, line[1], "amq.topic", false, nil))
	case ">":
		headers := amqp091.Table{}
		for _, header := range line.All("header") {
			name, value, _ := strings.Cut(header, ":")
			headers[name] = value
			if value == "true" {
				headers[name] = true
			} else if n, err := strconv.Atoi(value); err == nil {
				headers[name] = n
			}
		}
		s.must(s.channel.Publish("amq.topic", line.Get("key"), false, false, amqp091.Publishing{
			Body: []byte(line.Get("body")), DeliveryMode: uint8(line.Number("mode")), ContentType: line.Get("content-type"), Headers: headers,
			CorrelationId: line.Get("correlation"), Expiration: line.Get("expiration"), ReplyTo: line.Get("reply-to"), MessageId: line.Get("message-id"),
		}))
	case "<", "sees":
		var d amqp091.Delivery
		wait.For(s, "a message", func() bool {
			var found bool
			var err error
			d, found, err = s.channel.Get(s.word, true)
			s.must(err)
			return found
		})
		maps.DeleteFunc(d.Headers, func(name string, _ any) bool { return line.Kind() == "<" && strings.HasPrefix(name, "x-mqtt") })
		if got, want := fieldsOf(d), line[1:]; !slices.Equal(got, want) {
			s.Errorf("got %s, want %s", strings.Join(got, " "), strings.Join(want, " "))
		}
	default:
		s.Fatalf("the verb %q is unknown", line.Kind())
	}
}

// fieldsOf returns the fields of a delivery that are not empty. A header that is no text has its type.
func fieldsOf(d amqp091.Delivery) mqtttest.Packet {
	fields := mqtttest.Packet{
		"key=" + d.RoutingKey, "body=" + string(d.Body), fmt.Sprint("mode=", d.DeliveryMode), "content-type=" + d.ContentType,
		"correlation=" + d.CorrelationId, "expiration=" + d.Expiration, "reply-to=" + d.ReplyTo, "message-id=" + d.MessageId,
	}
	if !d.Timestamp.IsZero() {
		fields = append(fields, "timestamp")
	}
	for _, name := range slices.Sorted(maps.Keys(d.Headers)) {
		switch value := d.Headers[name].(type) {
		case string:
			fields = append(fields, "header="+name+":"+value)
		case []byte:
			fields = append(fields, "header="+name+":bytes")
		default:
			fields = append(fields, fmt.Sprintf("header=%s:%T(%[2]v)", name, value))
		}
	}
	return slices.DeleteFunc(fields, func(field string) bool { return strings.HasSuffix(field, "=") })
}
