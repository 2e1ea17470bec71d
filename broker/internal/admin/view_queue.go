package admin

import (
	"fmt"
	"net/http"
	"time"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// timeFormat is how RabbitMQ prints idle_since.
const timeFormat = "2006-01-02T15:04:05.000-07:00"

func formatTime(t time.Time) *string {
	if t.IsZero() {
		return nil
	}
	s := t.UTC().Format(timeFormat)
	return &s
}

// queueViewer returns a function that builds a queue's view with the requested history. If the
// history of that many queues would be too large, it writes an error response.
func (s *Server) queueViewer(w http.ResponseWriter, r *http.Request, queues int) (view func(*Queue) httpapi.Queue, ok bool) {
	past := windowsOf(r)
	if queues*past.numbers(s.rates.interval) > maxNumbers {
		badRequest(w, fmt.Sprintf("too much history for %d queues: ask for fewer queues (page, page_size), or for fewer samples (lengths_incr, msg_rates_incr)", queues))
		return nil, false
	}
	return func(q *Queue) httpapi.Queue { return s.queueView(q, past) }, true
}

func (s *Server) queueView(q *Queue, w windows) httpapi.Queue {
	r := s.rates.queue(q, w)
	v := httpapi.Queue{
		Name: q.Name, Vhost: q.Vhost, Type: q.Type,
		Durable: q.Durable, AutoDelete: q.AutoDelete, Exclusive: q.Exclusive,
		Arguments: jsonTable(q.Arguments), Node: q.Node, State: q.State, IdleSince: formatTime(q.IdleSince),
		Consumers: q.Consumers, Messages: q.Ready + q.Unacked, Ready: q.Ready, Unacked: q.Unacked,
		Bytes: q.ReadyBytes + q.UnackedBytes, BytesReady: q.ReadyBytes, BytesUnacked: q.UnackedBytes,
		MessagesDetails: r.messages(), ReadyDetails: r.ready(), UnackedDetails: r.unacked(), MessageStats: r.stats(&q.Counters),
		Members: q.Members, AckQuorum: q.AckQuorum, Group: q.Group, Attention: r.after.needs.names(),
	}
	v.Policy, v.Operator, v.Effective = nameOrNil(q.Applied.Policy), nameOrNil(q.Applied.Operator), jsonTable(q.Applied.Definition)
	if !q.Oldest.IsZero() {
		v.OldestAge = max(time.Since(q.Oldest), 0).Milliseconds()
	}
	v.QueuePlaces = placesOf(q)
	v.Capacity = r.capacity(q)
	v.Utilisation = v.Capacity
	if q.Owner != "" {
		v.Owner = &httpapi.Owner{Name: q.Owner}
	}
	if len(q.Members) > 0 {
		v.Leader = q.Node
	}
	return v
}

// messageMemory is the approximate memory overhead of a message, in bytes; see package queue.
const messageMemory = 28

// placesOf counts a queue's messages in memory and on disk. Exclusive, auto-delete and non-durable
// queues keep their messages in memory.
func placesOf(q *Queue) (p httpapi.QueuePlaces) {
	messages, bytes := q.Ready+q.Unacked, q.ReadyBytes+q.UnackedBytes
	p.Memory = messages * messageMemory
	if q.Durable && !q.Exclusive && !q.AutoDelete {
		p.MessagesPersistent, p.BytesPersistent = messages, bytes
		return p
	}
	p.Memory += bytes
	p.MessagesRAM, p.ReadyRAM, p.UnackedRAM, p.BytesRAM = messages, q.Ready, q.Unacked, bytes
	return p
}

func nameOrNil(name string) *string {
	if name == "" {
		return nil
	}
	return &name
}

func (s *Server) holderView(h *Holder) httpapi.Holder {
	return httpapi.Holder{Messages: h.Messages, Age: max(time.Since(h.Since), 0).Milliseconds(), Channel: httpapi.ChannelDetails{
		Name: h.Channel, Number: h.ChannelNumber, ConnectionName: h.Connection, UserName: printable(h.Client), Node: s.self(),
		PeerHost: h.PeerHost, PeerPort: h.PeerPort, User: h.User,
	}}
}

func newConsumerView(c *Consumer, node string) httpapi.Consumer {
	return httpapi.Consumer{
		Tag: c.Tag, AckRequired: !c.NoAck, Active: true, Status: "up", Exclusive: c.Exclusive,
		Prefetch: c.Prefetch, Arguments: jsonTable(c.Arguments),
		Channel: httpapi.ChannelDetails{
			Name: c.Channel, Number: c.ChannelNumber, ConnectionName: c.Connection, UserName: printable(c.Client), Node: node,
			PeerHost: c.PeerHost, PeerPort: c.PeerPort, User: c.User,
		},
		Queue: httpapi.QueueName{Name: c.Queue, Vhost: c.Vhost},
	}
}
