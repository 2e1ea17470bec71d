package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// mixed fills entries with the messages of three queues. Those of "busy" leave at once, those of "slow" later, and those
// of "waiting" stay. Each of the last kind shares its body with a message of "busy".
type mixed struct {
	*run
	published int
}

func mixedBody(number int) []byte {
	return fmt.Appendf(nil, "<%d>%s", number, strings.Repeat("x", 500+number%1000))
}

func TestThinnedEntriesKeepTheirWaitingMessages(t *testing.T) {
	for name, trouble := range map[string]func(*mixed) error{
		"power": (*mixed).losePower, "catch-up": (*mixed).catchUp, "move": (*mixed).moveWaiting, "backup": (*mixed).backUp,
	} {
		t.Run(name, func(t *testing.T) {
			playLate(t, 1, func(r *run) error {
				m := &mixed{run: r}
				r.playPhases(m.declare, m.publish, func() error { return trouble(m) }, r.awaitHealth, m.checkWaiting, m.checkDisks)
				return nil
			})
		})
	}
}

func (m *mixed) declare() error {
	return errors.Join(m.Declare("waiting", stage.Object{}), m.Declare("slow", stage.Object{}), m.Declare("busy", stage.Object{}))
}

func (m *mixed) withChannel(h *host, use func(*amqp091.Channel) error) error {
	socket, err := m.DialAt(h.Broker, stage.AMQP)
	if err != nil {
		return err
	}
	defer socket.Close()
	channel, err := lateBind{asks: "commits"}.openPublisher(socket)
	if err != nil {
		return err
	}
	return errors.Join(use(channel), channel.Close())
}

func (m *mixed) publish() error {
	err := m.withChannel(m.hosts[0], func(channel *amqp091.Channel) (err error) {
		for range 1000 {
			m.published++
			message := amqp091.Publishing{Body: mixedBody(m.published)}
			if m.published%20 == 0 {
				message.Headers = amqp091.Table{"CC": []any{"waiting"}}
			}
			err = errors.Join(err, channel.Publish("", [...]string{"busy", "slow"}[m.published%2], false, false, message))
			if m.published%40 == 0 {
				err = errors.Join(err, channel.TxCommit())
			}
		}
		return err
	})
	return errors.Join(err, m.purge("busy"))
}

func (m *mixed) purge(queue string) error {
	return m.APIAt(m.hosts[0].Broker, http.MethodDelete, "queues/%2F/"+queue+"/contents", nil, nil)
}

// losePower cuts the power of two brokers at once, at ever later steps of their passes.
func (m *mixed) losePower() error {
	for steps := 1; steps < 40; steps *= 2 {
		if err := errors.Join(m.awaitHealth(), m.publish(), m.purge("slow")); err != nil {
			return err
		}
		for i, h := range m.hosts[1:] {
			disk, _ := h.now()
			disk.After(steps+i, h.losePower)
		}
		m.wait(time.Second)
		for _, h := range m.hosts {
			disk, _ := h.now()
			disk.After(1, nil)
		}
		m.blowAt(m.hosts[0]).cutAllPower()
		m.wait(time.Second)
	}
	return nil
}

func (m *mixed) catchUp() error {
	m.hosts[2].stayDown(20 * time.Second)
	m.hosts[2].kill()
	m.wait(3 * time.Second)
	return errors.Join(m.publish(), m.publish(), m.purge("slow"))
}

func (m *mixed) moveWaiting() error {
	never := func() bool { return false }
	m.insist("settings", stage.Object{"groups": 2}, never)
	err := errors.Join(m.publish(), m.publish())
	m.insist("move", stage.Object{"vhost": "/", "queue": "waiting", "group": 2}, never)
	return errors.Join(err, m.purge("slow"), m.await("the move", m.checkMoves))
}

// backUp stalls a backup while its messages leave.
func (m *mixed) backUp() error {
	if err := errors.Join(m.publish(), m.publish(), m.publish(), m.publish()); err != nil {
		return err
	}
	socket, err := m.DialAt(m.hosts[0].Broker, stage.HTTP)
	if err != nil {
		return err
	}
	defer socket.Close()
	dial := func(context.Context, string, string) (net.Conn, error) { return socket.Conn, nil }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	response, err := client.Get("http://guest:guest@" + m.hosts[0].Address(stage.HTTP) + "/api/backup")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	m.wait(time.Second)
	if err := m.purge("slow"); err != nil {
		return err
	}
	m.wait(5 * time.Second)
	backup, err := io.ReadAll(response.Body)
	for number := 1; number <= m.published; number += 2 {
		_, rest, found := bytes.Cut(backup, mixedBody(number))
		if !found {
			return fmt.Errorf("BROKEN PROMISE: the backup lacks message %d (error: %v)", number, err)
		}
		backup = rest
	}
	return err
}

// checkWaiting reads the queue at each broker, which takes the bodies from its own log.
func (m *mixed) checkWaiting() (err error) {
	m.wait(time.Second)
	for _, h := range m.hosts {
		err = errors.Join(err, m.withChannel(h, func(channel *amqp091.Channel) error {
			for number := 20; number <= m.published; number += 20 {
				if d, _, err := channel.Get("waiting", false); err != nil || !bytes.Equal(d.Body, mixedBody(number)) {
					return fmt.Errorf("BROKEN PROMISE: %s has %.20q in place of message %d (error: %v)", h.Name, d.Body, number, err)
				}
			}
			return nil
		}))
	}
	return err
}

// checkDisks demands that the entries were thinned. One message in twenty waits.
func (m *mixed) checkDisks() error {
	return m.await("the logs to shrink", func() error {
		for _, h := range m.hosts {
			if size, err := h.logBytes(); err != nil || size > int64(m.published)*100+6*int64(small.SegmentBytes) {
				return fmt.Errorf("the log of %s has %d bytes after %d messages (error: %v)", h.Name, size, m.published, err)
			}
		}
		return nil
	})
}

func (h *host) logBytes() (int64, error) {
	var node struct{ Log *apitypes.Log }
	if err := h.r.APIAt(h.Broker, http.MethodGet, "nodes/"+h.Name, nil, &node); err != nil {
		return 0, err
	}
	return node.Log.DiskBytes, nil
}
