package testcluster

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
)

const (
	// siteExchange is federated between the sites. Each site binds its own siteQueue to it.
	siteExchange, siteQueue = "events", "all-events"
	// siteInterval is the pause between two publishes of a site.
	siteInterval = 50 * time.Millisecond
)

// site is one of two clusters that federate an exchange from each other.
type site struct {
	*run
	name   string
	number int
	// wires lead from this site's link to each broker of the other site.
	wires []*proxy.Proxy
	// confirmed counts the messages of the site's publisher.
	confirmed atomic.Uint32
}

// startSite starts a cluster of three brokers with the exchange and the queue.
func startSite(t *testing.T, number int, name string, args ...string) *site {
	args = append([]string{"--groups", "2"}, args...)
	config := Config{Dir: filepath.Join(directory(t), name), Brokers: 3, Direct: true, Args: args}
	s := &site{run: startConfig(t, config), name: name, number: number}
	s.put("/api/cluster-name", `{"name":%q}`, name)
	channel := s.session(s.living())
	s.must(channel.ExchangeDeclare(siteExchange, "topic", true, false, false, false, nil))
	_, err := channel.QueueDeclare(siteQueue, true, false, false, false, nil)
	s.must(err)
	s.must(channel.QueueBind(siteQueue, "#", siteExchange, false, nil))
	return s
}

// federateFrom makes the other site the upstream of the exchange, as docs/connecting/two-sites.md does.
func (s *site) federateFrom(other *site) {
	var uris []string
	for _, b := range other.cluster.Brokers {
		w := proxy.Start(s.t, b.AMQP)
		s.wires, uris = append(s.wires, w), append(uris, `"amqp://guest:guest@`+w.Address()+`"`)
	}
	s.put("/api/parameters/federation-upstream/%2F/"+other.name, `{"value":{"uri":[%s],"reconnect-delay":1}}`, strings.Join(uris, ","))
	s.put("/api/policies/%2F/two-sites", `{"pattern":"^%s$","apply-to":"exchanges","definition":{"federation-upstream":%q}}`, siteExchange, other.name)
}

func (s *site) put(path, format string, args ...any) {
	s.t.Helper()
	s.must(s.living().api().Call(s.ctx, http.MethodPut, path, fmt.Sprintf(format, args...), nil))
}

// living returns the first broker that runs. The test kills one broker of a site at a time.
func (s *site) living() *Broker {
	if b := s.cluster.Brokers[0]; b.answers() {
		return b
	}
	return s.cluster.Brokers[1]
}

func (s *site) setWires(there, back proxy.Mode) {
	for _, w := range s.wires {
		w.Set(there, back)
	}
}

// link returns the status of the site's only link, or the zero value if the status is unavailable.
func (s *site) link() apitypes.Link {
	var links []apitypes.Link
	err := s.living().get(s.ctx, "/api/links", &links)
	if err != nil || len(links) != 1 {
		return apitypes.Link{}
	}
	return links[0]
}

// awaitLink waits until the link's status meets a condition, and returns that status.
func (s *site) awaitLink(what string, is func(apitypes.Link) bool) (l apitypes.Link) {
	s.t.Helper()
	for deadline := time.Now().Add(recoverTime); ; s.wait(200 * time.Millisecond) {
		if l = s.link(); l.Node != "" && is(l) {
			return l
		}
		if time.Now().After(deadline) {
			s.fail(fmt.Errorf("timed out waiting until the link of %s %s; its status is %+v", s.name, what, l))
		}
	}
}

// killLinkBroker kills the broker that has the link.
func (s *site) killLinkBroker(l apitypes.Link) *Broker {
	for _, b := range s.cluster.Brokers {
		if b.Name == l.Node {
			s.cluster.Kill(b)
			return b
		}
	}
	s.fail(fmt.Errorf("the link of %s runs on the unknown broker %q", s.name, l.Node))
	return nil
}

// startPublisher publishes numbered messages until the returned function is called. That function
// waits for the last confirm.
func (s *site) startPublisher() (stop func()) {
	running, cancel := context.WithCancel(s.ctx)
	var done sync.WaitGroup
	done.Go(func() {
		for !s.publishUntil(running) && base.Sleep(s.ctx, redial) == nil {
		}
	})
	stop = func() { cancel(); done.Wait() }
	s.t.Cleanup(stop)
	return stop
}

// publishUntil publishes over one connection. It returns true if it stopped, after a confirm, because
// the given context ended. The publisher is idempotent, so that its own retries make no duplicates.
// Both sites use the same producer name and sequence numbers. If the links forwarded those headers,
// one site's messages would look like duplicates of the other's.
func (s *site) publishUntil(running context.Context) bool {
	connection, err := s.living().Dial(amqp091.Config{Heartbeat: clientHeartbeat})
	if err != nil {
		return false
	}
	defer func() { _ = connection.CloseDeadline(time.Now().Add(time.Second)) }() // It may be broken already.
	channel, err := connection.Channel()
	if err != nil || channel.Confirm(false) != nil {
		return false
	}
	for {
		m := message{s.number, s.confirmed.Load() + 1}
		confirm, err := channel.PublishWithDeferredConfirm(siteExchange, s.name, false, false, amqp091.Publishing{
			DeliveryMode: amqp091.Persistent, Body: m.encode(200),
			Headers: amqp091.Table{"x-producer": "publisher", "x-producer-sequence": int64(m.seq)},
		})
		if err != nil {
			return false
		}
		if acked, _ := confirm.WaitContext(s.ctx); !acked {
			return false
		}
		s.confirmed.Add(1)
		if base.Sleep(running, siteInterval) != nil {
			return true
		}
	}
}

// backlog returns the number of messages that wait on this site for the other site's link.
func (s *site) backlog() (messages uint64, err error) {
	var queues []apitypes.Queue
	err = s.living().get(s.ctx, "/api/queues", &queues)
	for _, q := range queues {
		if strings.HasPrefix(q.Name, "federation: ") {
			return q.Messages, err
		}
	}
	return 0, fmt.Errorf("%s lists no queue of a federation link (%v)", s.name, err)
}

// takeAll consumes the site's queue, and returns each publisher's numbers in the order of arrival.
func (s *site) takeAll() (numbers [2][]uint32) {
	channel := s.session(s.living())
	q, err := channel.QueueDeclarePassive(siteQueue, true, false, false, false, nil)
	s.must(err)
	deliveries, err := channel.Consume(siteQueue, "", true, false, false, false, nil)
	s.must(err)
	for range q.Messages {
		m, err := decode((<-deliveries).Body)
		s.must(err)
		numbers[m.publisher] = append(numbers[m.publisher], m.seq)
	}
	return numbers
}
