package simulation

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// These scenes play single cases of wrong clocks. clock_storm_test.go draws them.

const day = 24 * time.Hour

// playClocks plays a scene with one queue group for each broker. All wall clocks begin with the given error.
func playClocks(t *testing.T, brokers int, ahead time.Duration, scene func(*run) []func() error) {
	p := plan{founders: brokers, groups: brokers, publishTimeout: 30 * time.Second, syncTime: time.Millisecond}
	playScene(t, 1, p, func(r *run) {
		setClocks(ahead, r.hosts...)
		r.playPhases(append([]func() error{r.prepare}, scene(r)...)...)
	})
}

// setClocks sets how far the hosts' wall clocks are ahead.
func setClocks(ahead time.Duration, hosts ...*host) {
	for _, h := range hosts {
		h.wallClock.Store(int64(ahead))
	}
}

// stock holds ten messages in each of its queues.
type stock struct {
	*run
	queues []string
}

// stockCounts are the counts of a queue.
type stockCounts struct {
	Ready   int `json:"messages_ready"`
	Delayed int `json:"messages_delayed"`
}

// fill gives each group a queue with ten messages.
func (s *stock) fill(arguments stage.Object, headers amqp091.Table) func() error {
	return func() error {
		for group := 1; group <= s.plan.groups; group++ {
			name := fmt.Sprint("stock-", s.IntN(1<<30))
			s.queues = append(s.queues, name)
			if err := s.place(group, name, arguments); err != nil {
				return err
			}
			if err := s.publishTen(s.hosts[0], name, headers); err != nil {
				return err
			}
		}
		return nil
	}
}

// place declares a queue in a group. A stream can't move, so the brokers choose its group.
func (r *run) place(group int, name string, arguments stage.Object) error {
	if arguments["x-queue-type"] == "stream" {
		return r.Declare(name, arguments)
	}
	return r.declareIn(group, name, arguments)
}

func (r *run) publishTen(at *host, queue string, headers amqp091.Table) error {
	connection, channel, err := r.openAt(at)
	if err != nil {
		return err
	}
	defer connection.Close()
	for range 10 {
		if err := sendConfirmed(r.Context(), channel, queue, amqp091.Publishing{Headers: headers}); err != nil {
			return err
		}
	}
	return nil
}

// expect gives the leaders some seconds to end what is due. It then demands the counts of each queue.
func (s *stock) expect(want stockCounts) func() error {
	return func() error {
		s.wait(8 * time.Second)
		for _, name := range s.queues {
			var got stockCounts
			if err := s.APIAt(s.hosts[0].Broker, http.MethodGet, "queues/%2F/"+name, nil, &got); err != nil {
				return err
			}
			if got != want {
				return fmt.Errorf("%s has %+v, want %+v", name, got, want)
			}
		}
		return nil
	}
}

// endAll ends all brokers with the given fault, and returns when none runs.
func (r *run) endAll(fault func(*blow), downtime time.Duration) func() error {
	return func() error {
		var lives []*life
		for _, h := range r.hosts {
			_, l := h.now()
			lives = append(lives, l)
			b := r.blowAt(h)
			b.length = downtime
			fault(b)
		}
		return r.await("all brokers to end", func() error {
			for _, l := range lives {
				if !l.process.Ended() {
					return errors.New("one runs")
				}
			}
			return nil
		})
	}
}

func settingClocks(ahead time.Duration, hosts ...*host) func() error {
	return func() error {
		setClocks(ahead, hosts...)
		return nil
	}
}

func (r *run) waiting(d time.Duration) func() error {
	return func() error {
		r.wait(d)
		return nil
	}
}

var hourOfTTL = stage.Object{"x-message-ttl": time.Hour.Milliseconds()}

func TestARestartAfterACorrectionOfTheClockEndsNothingEarly(t *testing.T) {
	for name, end := range map[string]func(*blow){"stop": (*blow).stopInOrder, "kill": (*blow).kill, "power": (*blow).cutPower} {
		for _, brokers := range []int{1, 3} {
			t.Run(fmt.Sprint(name, " of ", brokers), func(t *testing.T) {
				playClocks(t, brokers, -2*day, func(r *run) []func() error {
					kept, delayed := &stock{run: r}, &stock{run: r}
					return []func() error{
						settingClocks(0, r.hosts...),
						kept.fill(hourOfTTL, nil),
						kept.fill(stage.Object{"x-queue-type": "stream", "x-max-age": "1D"}, nil),
						delayed.fill(nil, amqp091.Table{"x-delay": day.Milliseconds()}),
						r.endAll(end, 3*time.Second), r.awaitHealth,
						kept.expect(stockCounts{Ready: 10}), delayed.expect(stockCounts{Delayed: 10}),
					}
				})
			})
		}
	}
}

func TestARunningBrokersTimeBeatsThatOfRestartedOnes(t *testing.T) {
	for running := range 3 {
		t.Run(fmt.Sprint("b", running+1), func(t *testing.T) {
			playClocks(t, 3, 0, func(r *run) []func() error {
				kept := &stock{run: r}
				returnAhead := func() error {
					for i, downtime := range []time.Duration{5 * time.Second, 15 * time.Second} {
						h := r.hosts[(running+2-i)%3]
						h.stayDown(downtime)
						h.kill()
						setClocks(2*time.Hour, h)
					}
					return nil
				}
				return []func() error{kept.fill(hourOfTTL, nil), returnAhead, r.awaitHealth, kept.expect(stockCounts{Ready: 10})}
			})
		})
	}
}

func TestMostClocksDecideTheDowntime(t *testing.T) {
	for _, c := range []struct {
		brokers int
		ahead   time.Duration
	}{{3, 2 * day}, {3, -2 * day}, {2, 2 * day}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			playClocks(t, c.brokers, 0, func(r *run) []func() error {
				kept, expired := &stock{run: r}, &stock{run: r}
				return []func() error{
					kept.fill(hourOfTTL, nil), expired.fill(stage.Object{"x-message-ttl": 40_000}, nil),
					r.endAll((*blow).kill, 45*time.Second), settingClocks(c.ahead, r.hosts[1]), r.awaitHealth,
					expired.expect(stockCounts{}), kept.expect(stockCounts{Ready: 10}),
				}
			})
		})
	}
}

func TestTwoOfThreeBrokersCountTheShorterDowntime(t *testing.T) {
	playClocks(t, 3, 0, func(r *run) []func() error {
		kept := &stock{run: r}
		loseThird := func() error {
			r.hosts[2].removed.Store(true)
			return nil
		}
		return []func() error{
			kept.fill(hourOfTTL, nil), r.endAll((*blow).kill, 3*time.Second), loseThird,
			settingClocks(2*day, r.hosts[1]), r.waiting(15 * time.Second), kept.expect(stockCounts{Ready: 10}),
		}
	})
}

// device is a client of MQTT 5. After an error, its methods do nothing.
type device struct {
	socket *stage.Socket
	input  *bufio.Reader
	err    error
}

func (r *run) connectDevice(at *host, fields, want string) *device {
	d := new(device)
	if d.socket, d.err = r.DialAt(at.Broker, stage.MQTT); d.err == nil {
		d.input = bufio.NewReader(d.socket)
	}
	return d.send("CONNECT user=guest password=guest " + fields).expect("CONNACK reason=0x0 " + want)
}

func (d *device) send(packet string) *device {
	if d.err == nil {
		_, d.err = d.socket.Write(mqtttest.Parse(packet).Encode(5))
	}
	return d
}

func (d *device) expect(want string) *device {
	if d.err != nil {
		return d
	}
	d.socket.Conn.SetReadDeadline(time.Now().Add(5 * time.Second))
	if got, err := mqtttest.Read(d.input, 5); err != nil || !got.Matches(want) {
		d.err = fmt.Errorf("got %v and the error %v, want %s", got, err, want)
	}
	return d
}

func (d *device) leave() error {
	if d.socket != nil {
		d.send("DISCONNECT reason=0").socket.Close()
	}
	return d.err
}

// All clocks of b1 fall behind, because its machine is paused. The wall clock of b3 is ahead.
func TestMQTTsDeadlinesIgnoreTheBrokersClocks(t *testing.T) {
	const subscribe = "SUBSCRIBE id=1 filter=t:1"
	for name, scene := range map[string]func(r *run, behind, ahead *host) error{
		"live": func(r *run, behind, ahead *host) error {
			subscriber := r.connectDevice(ahead, "client=subscriber clean=1", "").send(subscribe).expect("SUBACK")
			publisher := r.connectDevice(behind, "client=publisher clean=1", "")
			for range 10 {
				publisher.send("PUBLISH id=1 qos=1 topic=t expiry=15 payload=fresh").expect("PUBACK")
				subscriber.expect("PUBLISH payload=fresh")
			}
			return errors.Join(publisher.leave(), subscriber.leave())
		},
		"retained": func(r *run, behind, ahead *host) error {
			publisher := r.connectDevice(behind, "client=publisher clean=1", "")
			publisher.send("PUBLISH id=1 qos=1 topic=t retain=1 expiry=15 payload=fresh").expect("PUBACK")
			subscriber := r.connectDevice(ahead, "client=subscriber clean=1", "").send(subscribe).expect("SUBACK")
			return errors.Join(publisher.leave(), subscriber.expect("PUBLISH payload=fresh").leave())
		},
		"session": func(r *run, behind, ahead *host) error {
			const fields = "client=device session-expiry=15"
			err := r.connectDevice(behind, fields, "present=0").leave()
			r.wait(10 * time.Second)
			err = errors.Join(err, r.connectDevice(ahead, fields, "present=1").leave())
			r.wait(16 * time.Second)
			return errors.Join(err, r.connectDevice(behind, fields, "present=0").leave())
		},
	} {
		t.Run(name, func(t *testing.T) {
			playClocks(t, 3, 0, func(r *run) []func() error {
				behind, ahead := r.hosts[0], r.hosts[2]
				pause := func() error {
					_, l := behind.now()
					l.process.Pause()
					r.wait(20 * time.Second)
					l.process.Resume()
					return nil
				}
				return []func() error{
					settingClocks(5*time.Minute, ahead), pause, r.waiting(6 * time.Second), r.awaitHealth,
					func() error { return scene(r, behind, ahead) },
				}
			})
		})
	}
}

// The wall clock of b3 is behind, so by that clock its consumer would be the oldest.
func TestAStreamsOldestWaitingConsumerGetsTheTurnWhateverTheClocks(t *testing.T) {
	playClocks(t, 3, 0, func(r *run) []func() error {
		declare := func() error { return r.Declare("s", stage.Object{"x-queue-type": "stream"}) }
		takeTurns := func() error {
			var consumers []*streamtest.Client
			for _, h := range r.hosts {
				socket, err := r.DialAt(h.Broker, stage.Stream)
				if err != nil {
					return err
				}
				defer socket.Close()
				c := (&streamtest.Client{T: t, Socket: socket.Conn}).Login("PLAIN", streamtest.Plain("guest", "guest"), 0)
				c.Call(streamproto.OK, streamproto.Open, "/")
				c.Subscribe(1, "s", streamtest.At(0), "single-active-consumer=true name=n")
				consumers = append(consumers, c)
				r.wait(time.Second)
			}
			for _, c := range consumers {
				c.ExpectUpdate(1, true)(streamtest.At(0))
				c.Call(streamproto.OK, streamproto.Unsubscribe, uint8(1))
			}
			return nil
		}
		return []func() error{settingClocks(-5*time.Minute, r.hosts[2]), declare, r.waiting(2 * time.Second), takeTurns}
	})
}

func TestABrokerWithAWrongClockIsNamedAndUsesTheOthersDate(t *testing.T) {
	playClocks(t, 3, 0, func(r *run) []func() error {
		wrong := r.hosts[0]
		delayed := &stock{run: r}
		inAnHour := amqp091.Table{"x-opt-delivery-time": time.Now().Add(time.Hour).UnixMilli()}
		return []func() error{
			settingClocks(2*day, wrong), r.waiting(time.Second), r.expectWrongClocks("[b1]"),
			delayed.fill(nil, inAnHour), delayed.expect(stockCounts{Delayed: 10}), r.checkDates,
			settingClocks(0, wrong), r.waiting(time.Second), r.expectWrongClocks("[]"),
		}
	})
}

// expectWrongClocks demands that each broker's "Needs attention" names the given brokers.
func (r *run) expectWrongClocks(want string) func() error {
	return func() error {
		for _, h := range r.hosts {
			var findings []struct {
				Reason string
				Cases  []struct{ Broker string }
			}
			err := r.APIAt(h.Broker, http.MethodGet, "attention", nil, &findings)
			var names []string
			for _, f := range findings {
				for _, c := range f.Cases {
					if f.Reason == "wrong_clock" {
						names = append(names, c.Broker)
					}
				}
			}
			if err != nil || fmt.Sprint(names) != want {
				return fmt.Errorf("%s names the clocks of %v (%v), want %s", h.Name, names, err, want)
			}
		}
		return nil
	}
}

// checkDates lets a message die into a stream in each group. Its chunk and its x-death must have the true time.
func (r *run) checkDates() error {
	for group := 1; group <= r.plan.groups; group++ {
		queue, stream := fmt.Sprint("dying-", group), fmt.Sprint("dead-", group)
		dies := stage.Object{"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": stream}
		err := errors.Join(r.Declare(stream, stage.Object{"x-queue-type": "stream"}), r.declareIn(group, queue, dies))
		err = errors.Join(err, r.publishTen(r.hosts[0], queue, nil))
		r.wait(time.Second)
		var page struct {
			Messages []struct {
				Stored     int64 `json:"stored_at"`
				Properties struct {
					Headers struct {
						Deaths []struct{ Time int64 } `json:"x-death"`
					}
				}
			}
		}
		if err = errors.Join(err, r.APIAt(r.hosts[0].Broker, http.MethodGet, "queues/%2F/"+stream+"/messages", nil, &page)); err != nil {
			return err
		}
		if len(page.Messages) == 0 || len(page.Messages[0].Properties.Headers.Deaths) == 0 {
			return fmt.Errorf("%s has %+v, want dead letters", stream, page)
		}
		stored, died := time.UnixMilli(page.Messages[0].Stored), time.Unix(page.Messages[0].Properties.Headers.Deaths[0].Time, 0)
		if time.Since(stored).Abs() > time.Minute || time.Since(died).Abs() > time.Minute {
			return fmt.Errorf("a message has died at %v, and was stored at %v, want %v", died, stored, time.Now())
		}
	}
	return nil
}
