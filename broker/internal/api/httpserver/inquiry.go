package httpserver

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/klauspost/compress/s2"

	"github.com/mirrormq/mirrormq/broker/internal/login"
)

const (
	// othersTime is the timeout for other brokers' replies. If a broker times out, the response
	// omits its data. Read requests then skip that broker until silentTime has passed, because a
	// waiting request occupies one of the limiter's slots.
	othersTime = 2 * time.Second
	silentTime = 10 * time.Second
	// missingHeader is the HTTP header that lists the brokers whose data is missing from a response.
	missingHeader = "X-Missing-Brokers"
	// unreachableHeader lists the members that were not even asked for their clients. They are not in missingHeader,
	// because RabbitMQ's tools must succeed while a broker is down.
	unreachableHeader = "X-Unreachable-Brokers"
)

// question is an API request that one broker sends to another on behalf of a user.
type question struct {
	Method, Path string          // Path includes the query
	User         string          // authenticated by the sender; "" for the local operator
	Reason       string          // the header X-Reason
	Address      string          `json:",omitempty"` // of the user
	Body         json.RawMessage `json:",omitempty"`
	// Identity is set unless the topology alone knows the user. User is then nobody.
	Identity json.RawMessage `json:",omitempty"`
}

func (q question) by(v *viewer) question {
	q.User, q.Address = v.name, v.address
	if v.id != nil && !v.id.IsInternal() {
		q.User, q.Identity = nobody, v.id.Encode()
	}
	return q
}

// asker undoes question.by.
func (s *Server) asker(q *question) (*login.Identity, error) {
	switch {
	case q.User == "":
		return nil, nil
	case q.Identity == nil:
		return s.internalUser(q.User), nil
	}
	if err := s.authenticator.Opened(); err != nil {
		return nil, err
	}
	return s.authenticator.Checker().Decode(q.Identity)
}

type askedKey struct{}

// ownOnly reports whether a request concerns only this broker. That is the case if another broker
// sent the request, or if the request has the parameter ?own=true.
func ownOnly(r *http.Request) bool {
	return r.Context().Value(askedKey{}) != nil || isSet(r, "own")
}

// Answer handles another broker's question, using only local data. It gives up when ctx ends.
func (s *Server) Answer(ctx context.Context, text []byte) (found []byte) {
	var q question
	if json.Unmarshal(text, &q) != nil {
		return nil
	}
	defer func() { // Recover from panics, as net/http does.
		if failure := recover(); failure != nil {
			s.logger.Error("a request from another broker panicked", "path", q.Path, "error", failure)
			found = nil
		}
	}()
	r, err := http.NewRequestWithContext(context.WithValue(ctx, askedKey{}, true), q.Method, apiPrefix+q.Path, bytes.NewReader(q.Body))
	if err != nil {
		return nil
	}
	r.Header.Set("X-Reason", q.Reason)
	r.RemoteAddr = q.Address
	a := &answer{header: make(http.Header)}
	id, err := s.asker(&q)
	if err != nil {
		return nil
	}
	s.asked.ServeHTTP(a, s.withViewer(r, id))
	a.WriteHeader(http.StatusOK)
	return append([]byte{byte(a.status >> 8), byte(a.status)}, s2.Encode(nil, a.body.Bytes())...)
}

// inquiry describes a request to several brokers.
type inquiry struct {
	method string // GET if empty
	path   string
	// If inquiry.named is set, each target broker's name is appended to the path.
	named bool
	to    []string
	// If inquiry.all is set, the request is sent even to brokers that timed out recently.
	all  bool
	body json.RawMessage
	time time.Duration // timeout; 0 means othersTime
}

// reply is another broker's response. Status 0 means that the broker did not respond.
type reply struct {
	broker string
	status int
	body   []byte
}

// decode reports whether the broker answered with 200, and with JSON that fits the argument.
func (a reply) decode(into any) bool {
	return a.status == http.StatusOK && json.Unmarshal(a.body, into) == nil
}

func silentOf(replies []reply) (brokers []string) {
	for _, a := range replies {
		if a.status == 0 {
			brokers = append(brokers, a.broker)
		}
	}
	return brokers
}

// The type "others" tracks which of the other brokers have timed out.
type others struct {
	mu     sync.Mutex
	silent map[string]time.Time // time of the last timeout, by broker
}

// askAll sends a question to the inquiry's brokers concurrently, with the inquiry's path.
func (o *others) askAll(ctx context.Context, source Others, q question, i inquiry) []reply {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(i.time, othersTime))
	defer cancel()
	replies := make([]reply, len(i.to))
	var asking sync.WaitGroup
	for n, broker := range i.to {
		q.Path = i.path
		if i.named {
			q.Path += url.PathEscape(broker)
		}
		text := marshal(q)
		asking.Go(func() {
			found := o.ask(ctx, source, broker, text, &i)
			replies[n] = reply{broker: broker}
			if len(found) < 2 {
				return
			}
			if body, err := s2.Decode(nil, found[2:]); err == nil {
				replies[n].status, replies[n].body = int(found[0])<<8|int(found[1]), body
			}
		})
	}
	asking.Wait()
	return replies
}

// ask returns a broker's answer, or nil if there is none.
func (o *others) ask(ctx context.Context, source Others, broker string, text []byte, i *inquiry) (found []byte) {
	o.mu.Lock()
	since, silent := o.silent[broker]
	o.mu.Unlock()
	var err error
	if i.all || !silent || time.Since(since) > silentTime {
		found, err = source.Ask(ctx, broker, text)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if errors.Is(err, context.DeadlineExceeded) {
		if o.silent == nil {
			o.silent = make(map[string]time.Time)
		}
		o.silent[broker] = time.Now()
	} else if len(found) > 0 {
		delete(o.silent, broker)
	}
	return found
}
