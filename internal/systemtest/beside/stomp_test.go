package beside

import (
	_ "embed"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
)

//go:embed testdata/stomp.txt
var stompScripts string

// startSTOMP starts a broker, and returns it with its addresses for STOMP, for Web STOMP, and for MQTT if that is wanted.
func startSTOMP(t *testing.T, withMQTT bool) (asked, []string) {
	at, err := freeport.Addresses(2)
	testsupport.Must(t, err)
	var program launch.Program
	config := launch.Config{Dir: t.TempDir(), HTTP: true, MQTT: withMQTT}
	if *onRabbitMQ {
		program = peer.RabbitMQ(t)
		if !onRabbitMQ4() {
			testsupport.Impossible(t, "the scripts hold the answers of RabbitMQ 4")
		}
		host, port, _ := strings.Cut(at[1], ":")
		config.Plugins = []string{"rabbitmq_stomp", "rabbitmq_web_stomp"}
		config.Settings = fmt.Sprintf("stomp.listeners.tcp.1 = %s\nweb_stomp.tcp.ip = %s\nweb_stomp.tcp.port = %s\n", at[0], host, port)
	} else {
		program, config.Args = launch.MirrorMQ{Binary: systemtest.Binary(t)}, []string{"--stomp", at[0], "--web-stomp", at[1]}
	}
	b := systemtest.Start(t, program, config)
	return asked{t, b.HTTPURL(), b.URL()}, append(at, b.Config.MQTTAddress())
}

// TestSTOMPSessions plays the scripts of testdata/stomp.txt, which explains their form.
func TestSTOMPSessions(t *testing.T) {
	a, at := startSTOMP(t, false)
	a.expect("PUT", "vhosts/alone", "", 201, "")
	a.become("PUT", "permissions/alone/guest", `{"configure":".*","write":".*","read":".*"}`, 204, "")
	for _, script := range strings.Split(stompScripts, "\n\n")[1:] {
		name, lines, _ := strings.Cut(script, "\n")
		t.Run(strings.TrimPrefix(name, "# "), func(t *testing.T) {
			s := stompSession{asked: asked{t, a.url, a.amqp}, addresses: at}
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

type stompSession struct {
	asked
	addresses []string
	client    *stomptest.Client
	last      stomptest.Frame // the latest MESSAGE
}

func (s *stompSession) play(line string) {
	verb, rest, _ := strings.Cut(line, " ")
	rest = strings.NewReplacer("$id", s.last.Get("message-id"), "$reply", s.last.Get("reply-to")).Replace(rest)
	parts := strings.Split(rest, " | ")
	if s.client == nil && verb != "dial" && verb != "web" {
		s.client = stomptest.Dial(s.TB, s.addresses[0]).Login()
	}
	switch verb {
	case "ours", "theirs":
		if *onRabbitMQ == (verb == "theirs") {
			s.play(rest)
		}
	case "dial":
		s.client = stomptest.Dial(s.TB, s.addresses[0])
	case "web":
		s.client = stomptest.Dial(s.TB, s.addresses[1])
		_, err := s.client.Upgrade("/ws", nil, "v12.stomp")
		s.must(err)
	case ">":
		s.client.Send(parts[0], parts[1:]...)
	case "do":
		s.client.Do(parts[0], parts[1:]...)
	case "<":
		if f := s.client.Expect(parts[0], parts[1:]...); f.Command == "MESSAGE" {
			s.last = f
		}
	case "without":
		if s.last.Get(rest) != "" {
			s.Errorf("got %v, want no header %s", s.last, rest)
		}
	case "error":
		s.client.ExpectError(rest)
	case "beats":
		s.expectBeatsWithin(rest)
	case "quiet":
		s.client.ExpectSilence()
	case "end":
		s.client.ExpectEnd()
	case "api":
		s.become("GET", parts[0], "", 200, parts[1])
	case "delete":
		s.expect("DELETE", "queues/%2f/"+rest, "", 204, "")
	default:
		s.Fatalf("the verb %q is unknown", verb)
	}
}

// expectBeatsWithin waits for two heartbeats that are at most the given time apart. A busy machine may stretch some gaps.
func (s *stompSession) expectBeatsWithin(duration string) {
	want, err := time.ParseDuration(duration)
	s.must(err)
	var times []time.Time
	for i := range 20 {
		if f, err := s.client.Read(); f.Command != "HEARTBEAT" {
			s.Fatalf("got %v and the error %v, want a heartbeat", f, err)
		}
		times = append(times, time.Now())
		if i > 1 && times[i].Sub(times[i-1]) <= want { // The first one may be only the end of the last frame.
			return
		}
	}
	s.Errorf("got 20 heartbeats in %v, want one every %v", time.Since(times[0]), want)
}
