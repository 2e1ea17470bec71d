package admin

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/httpapi"
)

const (
	defaultBrowsed, maxBrowsed = 50, 1000
	// defaultPayload is the number of body bytes shown by default.
	defaultPayload, maxPayload = 50_000, 2 << 20
	// browseTime is the timeout for browsing. It expires if the queue has no leader, for example.
	browseTime = 5 * time.Second
	// leaderTime is how long a queue's leader may take to move messages.
	leaderTime = 30 * time.Second
	// leaderLook is the interval between checks that the leader is still reachable.
	leaderLook = 500 * time.Millisecond
)

// browse lists messages of a queue without consuming them.
func (s *Server) browse(w http.ResponseWriter, r *http.Request, args []string) {
	ctx, cancel := context.WithTimeout(r.Context(), browseTime)
	defer cancel()
	if !s.entersVhost(w, r, args[0]) || s.askedLeader(w, r.WithContext(ctx), args, nil) {
		return
	}
	query := r.URL.Query()
	after, afterErr := messageID(query.Get("after"))
	count, countErr := positive(query.Get("count"), defaultBrowsed)
	payload, payloadErr := strconv.Atoi(query.Get("truncate"))
	if query.Get("truncate") == "" {
		payload, payloadErr = defaultPayload, nil
	}
	if afterErr != nil || countErr != nil || count > maxBrowsed || payloadErr != nil || payload < 0 {
		badRequest(w, fmt.Sprintf("want the id of a message as after, 1 to %d as count, and a number of bytes as truncate", maxBrowsed))
		return
	}
	found, err := s.config.Source.Browse(ctx, Browsing{
		User: viewerOf(r).name, Vhost: args[0], Queue: args[1], After: after, Match: query.Get("match"), Most: count, Payload: min(payload, maxPayload),
	})
	if err != nil {
		writeFailure(w, err)
		return
	}
	writeJSON(w, httpapi.Browsed{Messages: views(found.Messages, browsedView), Looked: found.Looked, Next: idText(found.Next)})
}

func messageID(text string) (uint64, error) {
	if text == "" {
		return 0, nil
	}
	return strconv.ParseUint(text, 10, 64)
}

// idText formats a message id. It returns nil for 0.
func idText(id uint64) *string {
	if id == 0 {
		return nil
	}
	return nameOrNil(strconv.FormatUint(id, 10))
}

func browsedView(m *BrowsedMessage) httpapi.BrowsedMessage {
	v := httpapi.BrowsedMessage{
		ID: strconv.FormatUint(m.ID, 10), State: "ready", Redelivered: m.Redelivered, Deliveries: m.Deliveries,
		Exchange: printable(m.Exchange), RoutingKey: printable(m.RoutingKey), Size: m.Size, Properties: propertiesView(&m.Properties),
	}
	if m.Unacked {
		v.State = "unacknowledged"
	}
	if !m.Came.IsZero() {
		age := max(time.Since(m.Came), 0).Milliseconds()
		v.Age = &age
	}
	v.Payload, v.Encoding = payloadView(m.Body, m.Size)
	return v
}

// payloadView encodes body as text if it is UTF-8, else as base64. body may be truncated; size is
// its full length.
func payloadView(body []byte, size int) (payload, encoding string) {
	text := body
	if len(body) < size { // The cut may have split a character.
		for cut := 0; cut < utf8.UTFMax && len(text) > 0 && !utf8.Valid(text[max(len(text)-utf8.UTFMax, 0):]); cut++ {
			text = text[:len(text)-1]
		}
	}
	if utf8.Valid(text) {
		return string(text), "string"
	}
	return base64.StdEncoding.EncodeToString(body), "base64"
}

func propertiesView(m *amqp.Properties) properties {
	p := properties{
		ContentType: m.ContentType, ContentEncoding: m.ContentEncoding, Headers: jsonTable(m.Headers), DeliveryMode: m.DeliveryMode,
		Priority: m.Priority, CorrelationID: m.CorrelationID, ReplyTo: m.ReplyTo, Expiration: m.Expiration, MessageID: m.MessageID,
		Type: m.Type, UserID: m.UserID, AppID: m.AppID,
	}
	if !m.Timestamp.IsZero() {
		p.Timestamp = m.Timestamp.Unix()
	}
	return p
}

// moveRequest is the body of a request to move messages. Ids are strings.
type moveRequest struct {
	To    string   `json:"to"`
	IDs   []string `json:"ids"`
	Match string   `json:"match"`
	After string   `json:"after"`
	Until string   `json:"until"`
}

func (m *moveRequest) move(user string, args []string) (move MessageMove, err error) {
	move = MessageMove{User: user, Vhost: args[0], Queue: args[1], To: m.To, Match: m.Match}
	if move.After, err = messageID(m.After); err != nil {
		return move, fmt.Errorf("after: want the id of a message")
	}
	if move.Until, err = messageID(m.Until); err != nil {
		return move, fmt.Errorf("until: want the id of a message")
	}
	for _, text := range m.IDs {
		id, err := messageID(text)
		if err != nil || id == 0 || len(m.IDs) > maxBrowsed {
			return move, fmt.Errorf("ids: want the ids of up to %d messages", maxBrowsed)
		}
		move.IDs = append(move.IDs, id)
	}
	return move, nil
}

// moveMessages moves messages to another queue.
func (s *Server) moveMessages(w http.ResponseWriter, r *http.Request, args []string) {
	s.moving(w, r, args, true)
}

// retryMessages moves messages back to the queues that dead-lettered them.
func (s *Server) retryMessages(w http.ResponseWriter, r *http.Request, args []string) {
	s.moving(w, r, args, false)
}

func (s *Server) moving(w http.ResponseWriter, r *http.Request, args []string, needsTarget bool) {
	var body moveRequest
	if !decode(w, r, &body) {
		return
	}
	move, err := body.move(viewerOf(r).name, args)
	if err == nil && needsTarget && move.To == "" {
		err = fmt.Errorf("to: want the name of a queue")
	}
	if err != nil {
		badRequest(w, err.Error())
		return
	}
	if !s.entersVhost(w, r, args[0]) || s.askedLeader(w, r, args, marshal(body)) {
		return
	}
	done, err := s.config.Source.MoveMessages(r.Context(), move)
	if err != nil {
		writeFailure(w, err)
		return
	}
	if done.Moved > 0 {
		s.config.Logger.Info("messages moved over http", "queue", args[1], "vhost", args[0], "to", move.To, "messages", done.Moved, "by", move.User)
	}
	writeJSON(w, httpapi.Moved{
		Moved: done.Moved, Homeless: done.Homeless, Refused: done.Refused, Looked: done.Looked, Next: idText(done.Next), Until: strconv.FormatUint(done.Until, 10),
	})
}

// askedLeader forwards a request about a queue's messages to the queue's leader, and reports
// whether it wrote a response. It returns false if this broker must handle the request itself.
func (s *Server) askedLeader(w http.ResponseWriter, r *http.Request, args []string, body json.RawMessage) bool {
	q, _, err := s.config.Source.Queue(args[0], args[1])
	if err != nil {
		notFound(w)
		return true
	}
	if q.Node == s.self() || ownOnly(r) {
		return false
	}
	path := pathOf(r)
	if r.URL.RawQuery != "" {
		path += "?" + r.URL.RawQuery
	}
	ctx, cancel := context.WithCancel(r.Context())
	var watching sync.WaitGroup
	watching.Go(func() { s.watchLeader(ctx, cancel, q.Node) })
	replies := s.ask(w, r.WithContext(ctx), inquiry{method: r.Method, path: func(string) string { return path }, to: []string{q.Node}, all: true, body: body, time: leaderTime})
	cancel()
	watching.Wait()
	if len(replies) == 0 || replies[0].status == 0 {
		writeError(w, http.StatusServiceUnavailable, "no_answer", "no answer from "+q.Node+", the queue's last known leader: try again")
		return true
	}
	writeRaw(w, replies[0].status, replies[0].body)
	return true
}

// watchLeader calls lost when the broker becomes unreachable. No reply will come then, and another
// broker will soon be the leader.
func (s *Server) watchLeader(ctx context.Context, lost func(), broker string) {
	look := time.NewTicker(leaderLook)
	defer look.Stop()
	for {
		select {
		case <-look.C:
			if !slices.Contains(s.config.Source.Others(), broker) {
				lost()
				return
			}
		case <-ctx.Done():
			return
		}
	}
}
