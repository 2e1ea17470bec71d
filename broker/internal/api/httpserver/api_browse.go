package httpserver

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// backlogHandlers serves the messages that wait in a queue, and their moves.
type backlogHandlers struct {
	*local
	source Messages
	peers  *peers
}

const (
	defaultBrowsed, maxBrowsed = 50, 1000
	// defaultPayload is the number of body bytes shown by default.
	defaultPayload, maxPayload = 50_000, 2 << 20
	// maxBrowsedBytes bounds a list of several messages as JSON, because a longer answer can't pass between brokers.
	maxBrowsedBytes = 3 << 20
	// browseTime is the timeout for browsing. A request times out if the queue has no leader, for example.
	browseTime = 5 * time.Second
)

// browse lists messages of a queue without consuming them.
func (s *backlogHandlers) browse(w http.ResponseWriter, r *http.Request, args []string) {
	query := r.URL.Query()
	after, err := messageID(query.Get("after"))
	offset, offsetErr := messageID(query.Get("offset")) // A stream's message follows the id that equals its offset.
	since, sinceErr := strconv.ParseUint(cmp.Or(query.Get("since"), "0"), 10, 63)
	if offsetErr != nil || sinceErr != nil {
		badRequest(w, "offset: want a whole number from 0 on; since: want milliseconds since 1970")
		return
	}
	s.serveBrowse(w, r, args, backlog.Selection{After: max(after, offset), Since: int64(since), StreamOnly: offset > 0 || since > 0}, err)
}

// browseDelayed lists the messages that wait for their time or for a retry.
func (s *backlogHandlers) browseDelayed(w http.ResponseWriter, r *http.Request, args []string) {
	tag, after, err := backlog.CutTag(r.URL.Query().Get("after"))
	s.serveBrowse(w, r, args, backlog.Selection{After: after, Delayed: true, Tag: tag}, err)
}

// endDelays returns the handler that cancels delayed messages, or the one that releases them.
func (s *backlogHandlers) endDelays(cancel bool) handler {
	return func(w http.ResponseWriter, r *http.Request, args []string) {
		var body apitypes.DelayedRequest
		if !decode(w, r, &body) {
			return
		}
		if !body.SelectsOneWay() || len(body.IDs) > maxBrowsed {
			badRequest(w, fmt.Sprintf("want exactly one of ids (up to %d), match and all", maxBrowsed))
			return
		}
		if !s.checkVhost(w, r, args[0]) || s.peers.forwardedToLeader(w, r, args, marshal(body)) {
			return
		}
		user := viewerOf(r).id
		done, err := s.source.EndDelays(r.Context(), user, apitypes.QueueName{Vhost: args[0], Name: args[1]}, cancel, &body)
		if done.Messages > 0 {
			s.logChange(r, "delays ended over http", "queue", args[1], "vhost", args[0], "cancelled", cancel,
				"messages", done.Messages)
		}
		writeResult(w, err, done)
	}
}

// deleteMessages removes single messages from a queue.
func (s *backlogHandlers) deleteMessages(w http.ResponseWriter, r *http.Request, args []string) {
	var body apitypes.DeleteRequest
	if !decode(w, r, &body) {
		return
	}
	ids, err := messageIDs(body.IDs)
	if err != nil || len(ids) == 0 || body.QueueTag == "" {
		badRequest(w, fmt.Sprintf("want ids (1 to %d) and queue_tag, both from the list of the queue's messages", maxBrowsed))
		return
	}
	if !s.checkVhost(w, r, args[0]) || s.peers.forwardedToLeader(w, r, args, marshal(body)) {
		return
	}
	n, err := s.source.DeleteMessages(r.Context(), viewerOf(r).id, apitypes.QueueName{Vhost: args[0], Name: args[1]}, body.QueueTag, ids)
	if n > 0 {
		s.logChange(r, "messages purged over http", "queue", args[1], "vhost", args[0], "messages", n)
	}
	writeResult(w, err, apitypes.Deleted{Messages: n})
}

// serveBrowse answers with the selected messages. afterErr is the error from parsing the parameter "after".
func (s *backlogHandlers) serveBrowse(w http.ResponseWriter, r *http.Request, args []string, selected backlog.Selection, afterErr error) {
	ctx, cancel := context.WithTimeout(r.Context(), browseTime)
	defer cancel()
	if !s.checkVhost(w, r, args[0]) || s.peers.forwardedToLeader(w, r.WithContext(ctx), args, nil) {
		return
	}
	query := r.URL.Query()
	count, countErr := positive(query.Get("count"), defaultBrowsed)
	payload, payloadErr := strconv.Atoi(query.Get("truncate"))
	if query.Get("truncate") == "" {
		payload, payloadErr = defaultPayload, nil
	}
	skip, skipErr := strconv.ParseUint(cmp.Or(query.Get("skip"), "0"), 10, 31)
	if cmp.Or(afterErr, countErr, payloadErr, skipErr) != nil || count > maxBrowsed || payload < 0 {
		badRequest(w, fmt.Sprintf("after: want a message id; count: want 1 to %d; truncate and skip: want a number of bytes", maxBrowsed))
		return
	}
	queue := apitypes.QueueName{Vhost: args[0], Name: args[1]}
	selected.Match, selected.Skip = query.Get("match"), int(skip)
	found, part, err := s.source.Browse(ctx, viewerOf(r).id, queue, selected, count, min(payload, maxPayload))
	shown := make([]apitypes.BrowsedMessage, len(found))
	for i := 0; i < len(found) && err == nil; i++ {
		shown[i], err = browsedView(&found[i], part.Tag, s.clock.Date())
	}
	if err != nil {
		writeFailure(w, err)
		return
	}
	writeBrowsed(w, apitypes.Browsed{Messages: shown, Looked: part.Looked, Next: idText(part.Tag, part.Next), QueueTag: part.QueueTag, Typed: true})
}

// writeBrowsed leaves the last messages to the next request if the answer would be too long. The store can't foresee
// that, because a byte of a body takes up to six as JSON.
func writeBrowsed(w http.ResponseWriter, page apitypes.Browsed) {
	text := marshal(page)
	for len(text) > maxBrowsedBytes && len(page.Messages) > 1 {
		kept := len(page.Messages) / 2
		page.Looked -= len(page.Messages) - kept
		page.Messages, page.Next = page.Messages[:kept], &page.Messages[kept-1].ID
		text = marshal(page)
	}
	setJSONHeaders(w)
	_, _ = w.Write(text) // An error means that the client is gone.
}

// messageID parses a message id. It returns 0 for "".
func messageID(text string) (entry.MessageID, error) {
	id, err := strconv.ParseUint(cmp.Or(text, "0"), 10, 64)
	return entry.MessageID(id), err
}

// messageIDs parses the ids of a request, and sorts them.
func messageIDs(texts []string) (ids []entry.MessageID, err error) {
	for _, text := range texts {
		id, err := messageID(text)
		if err != nil || id == 0 || len(texts) > maxBrowsed {
			return nil, fmt.Errorf("ids: want the ids of up to %d messages", maxBrowsed)
		}
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids, nil
}

// idText formats a message id. It returns nil for 0.
func idText(tag string, id entry.MessageID) *string {
	if id == 0 {
		return nil
	}
	return apitypes.OrNull(backlog.IDText(tag, id))
}

func browsedView(m *backlog.Message, tag string, date time.Time) (apitypes.BrowsedMessage, error) {
	var p amqp.Properties
	if err := p.Parse(m.Properties); err != nil {
		return apitypes.BrowsedMessage{}, fmt.Errorf("message %d: %w", m.ID, err)
	}
	v := apitypes.BrowsedMessage{
		ID: backlog.IDText(tag, m.ID), State: "ready", Redelivered: m.Redelivered, Deliveries: m.Deliveries,
		Exchange: amqpjson.Escape(string(m.Exchange)), RoutingKey: amqpjson.Escape(string(m.RoutingKey)),
		Properties: amqpjson.API.AppendProperties(nil, &p), PropertyTypes: amqpjson.API.AppendPropertyTypes(nil, &p),
		Size: m.Size, Truncated: len(m.Body) < m.Size,
	}
	if m.Unacked {
		v.State = "unacknowledged"
	} else if m.Due > 0 {
		v.State, v.Due = "delayed", m.Due/int64(time.Millisecond)
	}
	if m.EnqueuedAt > 0 {
		age := max(date.Sub(time.Unix(0, m.EnqueuedAt)), 0).Milliseconds()
		v.Age = &age
	}
	if m.InStream {
		v.Offset, v.Stored = new(uint64(m.ID)-1), m.EnqueuedAt/int64(time.Millisecond)
	}
	v.Payload, v.Encoding = payloadView(m.Body, m.Size)
	return v, nil
}

// payloadView encodes a body as text if it is UTF-8, else as base64. The body may be truncated; size
// is its full length.
func payloadView(body []byte, size int) (payload, encoding string) {
	text := body
	if len(body) < size { // The truncation may have split a character.
		for i := max(len(body)-utf8.UTFMax+1, 0); i < len(text); i++ {
			if !utf8.FullRune(body[i:]) {
				text = body[:i]
			}
		}
	}
	if utf8.Valid(text) {
		return string(text), "string"
	}
	return base64.StdEncoding.EncodeToString(body), "base64"
}

// messageRoutes returns the routes for individual messages. The queue's leader serves these routes.
// As in Server.routes, requests from other brokers bypass the concurrency slots.
func (s *backlogHandlers) messageRoutes(withLimits bool) []route {
	limited := func(in *limiter, h handler) handler {
		if withLimits {
			return in.limitAPI(h)
		}
		return h
	}
	limitedBy := func(in *limiter, method string, h handler) map[string]handler {
		return map[string]handler{method: limited(in, h)}
	}
	atLeader := func(in *limiter, method string, h handler) map[string]handler {
		return limitedBy(in, method, followingQueue(h))
	}
	return []route{
		{"queues/*/*/messages", managing, atLeader(s.limiters.browses, http.MethodGet, s.browse)},
		{"queues/*/*/messages/retry", managing, atLeader(s.limiters.moves, http.MethodPost, s.moveMessages(false))},
		{"queues/*/*/messages/move", managing, atLeader(s.limiters.moves, http.MethodPost, s.moveMessages(true))},
		{"queues/*/*/messages/delete", managing, atLeader(s.limiters.moves, http.MethodPost, s.deleteMessages)},
		{"queues/*/*/delayed", managing, atLeader(s.limiters.browses, http.MethodGet, s.browseDelayed)},
		{"queues/*/*/delayed/cancel", managing, atLeader(s.limiters.moves, http.MethodPost, s.endDelays(true))},
		{"queues/*/*/delayed/release", managing, atLeader(s.limiters.moves, http.MethodPost, s.endDelays(false))},
		{"moves", managing, limitedBy(s.limiters.reads, http.MethodGet, s.moves)},
		{"moves/*", managing, limitedBy(s.limiters.reads, http.MethodGet, s.moves)},
		{"moves/*/*", managing, map[string]handler{
			http.MethodGet:    limited(s.limiters.reads, s.move),
			http.MethodPut:    limited(s.limiters.moves, followingQueue(s.startMove)),
			http.MethodDelete: s.stopMove,
		}},
	}
}
