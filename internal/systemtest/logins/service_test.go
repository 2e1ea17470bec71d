package logins

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// recorder allows everything, and keeps each user's different requests.
type recorder struct {
	mu       sync.Mutex
	requests map[string][]string
}

func (r *recorder) decide(kind string, fields url.Values) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	user := fields.Get("username")
	r.requests[user] = append(r.requests[user], kind+" "+fields.Encode())
	if kind == "user" {
		return "allow management own"
	}
	return "allow"
}

func (r *recorder) of(user string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(r.requests[user]))), "\n")
}

func statusOf(t *testing.T, b *launch.Broker, user, path string) int {
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, b.HTTPURL()+"/api/"+path, nil)
	must(t, err)
	r.SetBasicAuth(user, "secret")
	answer, err := http.DefaultClient.Do(r)
	must(t, err)
	defer answer.Body.Close()
	return answer.StatusCode
}

// visits holds what a client of each protocol does. The key is also the client's user.
var visits = map[string]func(t *testing.T, b *launch.Broker, stomp string){
	"amqp091": func(t *testing.T, b *launch.Broker, _ string) {
		c, err := dial(b, "amqp091", "p")
		must(t, err)
		defer c.Close()
		ch, err := c.Channel()
		must(t, err)
		must(t, ch.Publish("amq.topic", "a.b", false, false, amqp091.Publishing{}))
		must(t, ch.Publish("", "none", false, false, amqp091.Publishing{}))
		_, err = ch.QueueDeclare("q", true, false, false, false, nil)
		must(t, err)
		must(t, ch.QueueBind("q", "a.*", "amq.topic", false, nil))
	},
	"amqp10": func(t *testing.T, b *launch.Broker, _ string) {
		c, err := amqp10.Dial(t.Context(), fmt.Sprintf("amqp://amqp10:p@127.0.0.1:%d", b.Config.AMQPPort), nil)
		must(t, err)
		defer c.Close()
		session, err := c.NewSession(t.Context(), nil)
		must(t, err)
		sender, err := session.NewSender(t.Context(), "/exchanges/amq.topic/a.b", nil)
		must(t, err)
		must(t, sender.Send(t.Context(), amqp10.NewMessage([]byte("m")), nil))
		_, err = session.NewReceiver(t.Context(), "/queues/q", nil)
		must(t, err)
	},
	"api": func(t *testing.T, b *launch.Broker, _ string) {
		statusOf(t, b, "api", "whoami")
		statusOf(t, b, "api", "queues/%2f/q")
	},
	"mqtt": func(t *testing.T, b *launch.Broker, _ string) {
		c := mqtttest.Dial(t, b.Config.MQTTAddress(), 4).Connect("client=device user=mqtt password=p")
		c.Subscribe("c/+:1").Publish("qos=1 topic=a/b")
	},
	"stomp": func(t *testing.T, _ *launch.Broker, address string) {
		c := stomptest.Dial(t, address).Login("login:stomp", "passcode:p")
		c.Do("SEND destination:/topic/a.b", "m")
		c.Do("SUBSCRIBE id:1 destination:/queue/empty")
	},
	"stream": func(t *testing.T, b *launch.Broker, _ string) {
		c := streamtest.Dial(t, b.Config.StreamAddress())
		c.Call(proto.OK, proto.PeerProperties, map[string]string{})
		c.Call(proto.OK, proto.SASLHandshake) // RabbitMQ demands it.
		c.Call(proto.OK, proto.SASLAuthenticate, "PLAIN", streamtest.Plain("stream", "p"))
		c.Expect(proto.Tune)
		c.Send(proto.Tune, uint32(1<<20), uint32(0))
		c.Call(proto.OK, proto.Open, "/")
		c.Call(proto.OK, proto.Create, "s", map[string]string{})
		c.Call(proto.OK, proto.DeclarePublisher, uint8(1), "", "s")
		c.Subscribe(1, "s", streamtest.At(0), "")
	},
}

func TestTheServiceGetsRabbitMQsRequestsForEachProtocol(t *testing.T) {
	systemtest.Suite(t)
	recorders := map[bool]*recorder{}
	onBoth(t, func(t *testing.T, program launch.Program, ours bool) {
		recorders[ours] = &recorder{requests: map[string][]string{}}
		stomp := fmt.Sprintf("127.0.0.1:%d", freePort(t))
		settings := tl.With(tl.NewService(t, recorders[ours].decide).Settings(),
			"auth_backends.1", "internal", "auth_backends.2", "http", "stomp.listeners.tcp.1", stomp)
		b := start(t, program, lines(settings), func(c *launch.Config) {
			c.MQTT, c.Stream = true, true
			c.Plugins = append(c.Plugins, "rabbitmq_stomp")
			if ours {
				c.Args = append(c.Args, "--stomp", stomp)
			}
		})
		for _, user := range slices.Sorted(maps.Keys(visits)) {
			visits[user](t, b, stomp)
		}
	})
	if len(recorders) < 2 || t.Failed() {
		t.Skip("skipped: the comparison needs both brokers")
	}
	for user := range visits {
		if got, want := recorders[true].of(user), recorders[false].of(user); got != want || got == "" {
			t.Errorf("%s: got the requests\n%s\nwant RabbitMQ's\n%s", user, got, want)
		}
	}
}

func TestATagForOneVhostMakesNoAdministrator(t *testing.T) {
	systemtest.Suite(t)
	b := start(t, mirrorMQ(t), startSlapd(t).settings()+directorySettings+everyVhost+`auth_ldap.queries.tags = [`+
		`{management, {equals, "${username}${vhost}", "bob/"}}, {administrator, {equals, "${username}${vhost}", "alice/"}}]`+"\n")
	for _, c := range []struct {
		user, path string
		want       int
	}{{"bob", "queues/%2f", 200}, {"bob", "queues", 401}, {"alice", "definitions/%2f", 401}} {
		if got := statusOf(t, b, c.user, c.path); got != c.want {
			t.Errorf("%s gets %s: got %d, want %d", c.user, c.path, got, c.want)
		}
	}
}
