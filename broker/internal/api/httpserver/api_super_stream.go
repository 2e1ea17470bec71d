package httpserver

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// superStreamTime is the timeout for creating or deleting all partitions.
const superStreamTime = 25 * time.Second

// superStreamRequest describes a new super stream.
type superStreamRequest struct {
	Partitions json.Number `json:"partitions"`
	Keys       *string     `json:"binding-keys"` // with commas between them
	Arguments  arguments   `json:"arguments"`
}

// keys returns a binding key for each partition, or a problem.
func (q *superStreamRequest) keys() (keys []string, problem string) {
	if (q.Partitions == "") == (q.Keys == nil) {
		return nil, "want exactly one of partitions and binding-keys"
	}
	if q.Keys != nil {
		for key := range strings.SplitSeq(*q.Keys, ",") {
			keys = append(keys, strings.TrimSpace(key))
		}
		keys = slices.DeleteFunc(keys, func(key string) bool { return key == "" })
	} else if n, err := strconv.Atoi(q.Partitions.String()); err == nil && n <= messaging.MaxPartitions {
		for i := range n {
			keys = append(keys, strconv.Itoa(i))
		}
	}
	if len(keys) == 0 || len(keys) > messaging.MaxPartitions {
		return nil, fmt.Sprintf("want 1 to %d partitions", messaging.MaxPartitions)
	}
	if len(slices.Compact(slices.Sorted(slices.Values(keys)))) < len(keys) {
		return nil, "binding-keys: want each key only once"
	}
	return keys, ""
}

// streamArguments returns the arguments in the form of AMQP. The request has them as the stream protocol does:
// without "x-", and perhaps with text for a number.
func (q *superStreamRequest) streamArguments() amqp.Table {
	table := amqp.Table{}
	for key, value := range q.Arguments {
		text, _ := value.(string)
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			value = n
		}
		table["x-"+strings.TrimPrefix(key, "x-")] = value
	}
	table["x-queue-type"] = "stream"
	return table
}

func (s *streamHandlers) putSuperStream(w http.ResponseWriter, r *http.Request, args []string) {
	var body superStreamRequest
	if !decode(w, r, &body) {
		return
	}
	if keys, problem := body.keys(); checkValid(w, problem) {
		s.changeSuperStream(w, r, args[0], func(c *inprocess.Client) error { return c.CreateSuperStream(args[1], keys, body.streamArguments()) })
	}
}

func (s *streamHandlers) deleteSuperStream(w http.ResponseWriter, r *http.Request, args []string) {
	s.changeSuperStream(w, r, args[0], func(c *inprocess.Client) error { return c.DeleteSuperStream(args[1]) })
}

// changeSuperStream also serves the local operator, because rabbitmq-streams has no user.
func (s *streamHandlers) changeSuperStream(w http.ResponseWriter, r *http.Request, vhost string, do func(*inprocess.Client) error) {
	if s.asUser(w, r, cmp.Or(viewerOf(r).name, users.Operator), vhost, superStreamTime, do) {
		w.WriteHeader(http.StatusNoContent)
	}
}
