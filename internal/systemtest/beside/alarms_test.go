package beside

import (
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// startWithDiskLimit is like start. It also returns a function that sets the free disk space at which the alarm begins.
func startWithDiskLimit(t *testing.T) (a asked, setLimit func(bytes int64)) {
	if !*onRabbitMQ {
		a = startMirrorMQ(t)
		return a, func(bytes int64) {
			a.expect("PUT", "broker/settings", fmt.Sprintf(`{"disk_free_limit":{"bytes":%d}}`, bytes), 204, "")
		}
	}
	b := systemtest.Start(t, peer.RabbitMQ(t), launch.Config{Dir: t.TempDir(), HTTP: true})
	return asked{t, b.HTTPURL(), b.URL()}, func(bytes int64) {
		tool := launch.RabbitMQ{}.Tool(t.Context(), b.Config, "rabbitmqctl", "set_disk_free_limit", fmt.Sprint(bytes))
		if out, err := tool.CombinedOutput(); err != nil {
			t.Fatalf("rabbitmqctl: %v: %s", err, out)
		}
	}
}

// The parts share one broker, because RabbitMQ takes many seconds to start.
func TestAlarmsAndHeartbeats(t *testing.T) {
	a, setLimit := startWithDiskLimit(t)
	t.Run("two heartbeats an interval", func(t *testing.T) { checkHeartbeats(asked{t, a.url, a.amqp}) })
	t.Run("only a publish during an alarm blocks", func(t *testing.T) { checkWorkerDuringAlarm(asked{t, a.url, a.amqp}, setLimit) })
}

func checkWorkerDuringAlarm(a asked, setLimit func(bytes int64)) {
	const jobs = 200
	a.declare("jobs", "")
	connection, worker := systemtest.Connect(a, a.amqp)
	told := connection.NotifyBlocked(make(chan amqp091.Blocking, 2))
	for range jobs {
		a.must(worker.Publish("", "jobs", false, false, amqp091.Publishing{}))
	}
	wait.For(a, "the jobs to be in their queue", func() bool {
		q, err := worker.QueueDeclarePassive("jobs", true, false, false, false, nil)
		return err == nil && q.Messages == jobs
	})
	setLimit(1 << 60)
	defer setLimit(1) // A blocked connection can't close.
	a.become("GET", "health/checks/alarms", "", 503, "")

	a.must(worker.Qos(10, 0, false))
	deliveries, err := worker.Consume("jobs", "", false, false, false, false, nil)
	a.must(err)
	for done := range jobs {
		select {
		case d := <-deliveries:
			a.must(d.Ack(false))
		case notice := <-told:
			a.Fatalf("after %d jobs the worker got %+v, want it served", done, notice)
		case <-time.After(wait.Patience):
			a.Fatalf("the worker got %d jobs during the alarm, want %d", done, jobs)
		}
	}
	a.must(worker.Publish("", "jobs", false, false, amqp091.Publishing{}))
	wait.For(a, "connection.blocked after a publish during the alarm", func() bool { return len(told) > 0 })
}

// beatCounter counts the heartbeats that arrive on an idle connection.
type beatCounter struct {
	net.Conn
	beats *atomic.Int64
}

func (c beatCounter) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.beats.Add(int64(strings.Count(string(p[:n]), string(amqp.AppendHeartbeat(nil)))))
	return n, err
}

func checkHeartbeats(a asked) {
	const interval, beats = 2 * time.Second, 6
	var arrived atomic.Int64
	connection, err := amqp091.DialConfig(a.amqp, amqp091.Config{Heartbeat: interval, Dial: func(network, address string) (net.Conn, error) {
		socket, err := net.Dial(network, address)
		return beatCounter{socket, &arrived}, err
	}})
	a.must(err)
	defer connection.Close()
	wait.For(a, "the first heartbeat", func() bool { return arrived.Load() > 0 })
	began := time.Now()
	wait.For(a, "further heartbeats", func() bool { return arrived.Load() > beats })
	if each := time.Since(began) / beats; each > interval*3/4 {
		a.Errorf("a heartbeat came every %v, want two in %v", each, interval)
	}
}
