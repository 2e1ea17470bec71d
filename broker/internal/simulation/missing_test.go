package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// newerQuestion asks a broker about the queue, the exchange or the vhost "newer". The broker's answer must have the
// text "want", which sends a client to another broker.
type newerQuestion struct {
	port int
	ask  func(net.Conn) error
	want string
}

func askAMQP(ask func(*amqp091.Channel) error) newerQuestion {
	return newerQuestion{stage.AMQP, func(socket net.Conn) error {
		_, ch, err := openPatient(socket)
		if err != nil {
			return err
		}
		return ask(ch)
	}, "(320)"}
}

// askInText sends a request, and returns all that comes until the socket closes.
func askInText(port int, request, want string) newerQuestion {
	return newerQuestion{port, func(socket net.Conn) error {
		_, _ = io.WriteString(socket, request) // A failed write shows in the answer.
		answer, _ := io.ReadAll(socket)
		return errors.New(string(answer))
	}, want}
}

func askHTTP(method, path string) newerQuestion {
	const asGuest = "Host: 127.0.0.1\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n"
	return askInText(stage.HTTP, method+" /api/"+path+" HTTP/1.0\r\n"+asGuest+"\r\n", "can't tell whether that exists")
}

func failure[T any](_ T, err error) error { return err }

var newerQuestions = map[string]newerQuestion{
	"a passive declare": askAMQP(func(ch *amqp091.Channel) error {
		return failure(ch.QueueDeclarePassive("newer", true, false, false, false, nil))
	}),
	"a passive declare of an exchange": askAMQP(func(ch *amqp091.Channel) error {
		return ch.ExchangeDeclarePassive("newer", "fanout", true, false, false, false, nil)
	}),
	"a consume":  askAMQP(consumeFrom("newer")),
	"a purge":    askAMQP(func(ch *amqp091.Channel) error { return failure(ch.QueuePurge("newer", false)) }),
	"a deletion": askAMQP(func(ch *amqp091.Channel) error { return failure(ch.QueueDelete("newer", false, false, false)) }),
	"a publish": askAMQP(func(ch *amqp091.Channel) error {
		closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
		return errors.Join(ch.Publish("newer", "", false, false, amqp091.Publishing{}), <-closed)
	}),
	"a link of AMQP 1.0": {stage.AMQP, func(socket net.Conn) error {
		ctx := context.Background()
		connection, err := amqp10.NewConn(ctx, socket, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
		if err != nil {
			return err
		}
		session, err := connection.NewSession(ctx, nil)
		if err != nil {
			return err
		}
		return failure(session.NewReceiver(ctx, "/queues/newer", nil))
	}, "amqp:connection:forced"},
	"a subscription of STOMP": askInText(stage.STOMP,
		"CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest\n\n\x00SUBSCRIBE\nid:1\ndestination:/amq/queue/newer\n\n\x00", "try another broker"),
	"a connection to a vhost": askInText(stage.STOMP,
		"CONNECT\naccept-version:1.2\nhost:newer\nlogin:guest\npasscode:guest\n\n\x00", "try another broker"),
	"GET of a queue":    askHTTP(http.MethodGet, "queues/%2F/newer"),
	"GET of a vhost":    askHTTP(http.MethodGet, "vhosts/newer"),
	"DELETE of a queue": askHTTP(http.MethodDelete, "queues/%2F/newer"),
}

// The first question comes before the broker has noticed the partition.
func TestAPartitionedBrokerNeverSaysThatSomethingIsMissing(t *testing.T) {
	for name, question := range newerQuestions {
		t.Run(name, func(t *testing.T) {
			playApart(t, asUsual, func(r *run, victim, _ *host) error {
				r.partitioned(victim)
				return r.askAboutNewer(victim, question)
			})
		})
	}
}

func TestAPartitionedBrokerThatKeepsItsClientsNeverSaysThatSomethingIsMissing(t *testing.T) {
	playApart(t, keepsClients, func(r *run, victim, other *host) error {
		r.partitioned(victim)
		r.wait(10 * time.Second)
		err := errors.Join(
			r.APIAt(other.Broker, http.MethodPut, "queues/%2F/newer", stage.Object{"durable": true}, nil),
			r.APIAt(other.Broker, http.MethodPut, "exchanges/%2F/newer", stage.Object{"type": "fanout"}, nil),
			r.APIAt(other.Broker, http.MethodPut, "vhosts/newer", stage.Object{}, nil))
		for name, question := range newerQuestions {
			if failed := r.askAboutNewer(victim, question); failed != nil {
				err = errors.Join(err, fmt.Errorf("%s: %w", name, failed))
			}
		}
		return err
	})
}

func (r *run) askAboutNewer(h *host, q newerQuestion) error {
	socket, err := r.DialAt(h.Broker, q.port)
	if err != nil {
		return err
	}
	defer socket.Close()
	if answer := fmt.Sprint(q.ask(socket.Conn)); !strings.Contains(answer, q.want) {
		return fmt.Errorf("the answer is %q, want %q", answer, q.want)
	}
	return nil
}
