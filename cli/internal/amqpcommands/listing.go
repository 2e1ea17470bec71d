package amqpcommands

import (
	"maps"
	"net/url"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

const (
	// maxPage is the most messages that the API lists in one answer.
	maxPage = 1000
	// maxPiece is the most bytes of one body in an answer. As JSON, a byte can take six, and an answer that passes
	// between two brokers has at most 4 MiB.
	maxPiece = 512 << 10
)

// listing reads a queue's messages through the HTTP API, as the web page does, but with their whole bodies.
type listing struct {
	command   *cli.Context
	queue     string
	isDelayed bool
	isExact   bool       // each header must have its type
	query     url.Values // selects the messages

	after    string // the id behind which the next page begins
	queueTag string // says that the ids still mean the same messages
	looked   int    // how many messages the broker has examined
	hasEnded bool
}

// listed is a message of a listing.
type listed struct {
	amqpjson.Message
	isUnacked bool
}

// next returns up to count more messages. A search may return none before the listing has ended.
func (l *listing) next(count int) ([]listed, error) {
	page, err := l.fetch(l.after, count, 0)
	if err != nil {
		return nil, err
	}
	if l.isExact && !page.Typed {
		return nil, exit.Errorf(exit.Refused, "upgrade the brokers to release 0.8.0, or leave out --json",
			"the leader of queue %q runs an older release, which alters the values of some headers", l.queue)
	}
	l.looked += page.Looked
	var messages []listed
	for i := range page.Messages {
		found := &page.Messages[i]
		m, err := found.Message()
		if err != nil {
			return nil, err
		}
		if err := l.complete(&m, found.ID); err != nil {
			return nil, err
		}
		if m.Missing == 0 { // Otherwise it has left the queue meanwhile.
			messages = append(messages, listed{m, found.State == "unacknowledged"})
		}
		l.after = found.ID
	}
	l.hasEnded = page.Next == nil
	if !l.hasEnded {
		l.after = *page.Next
	}
	return messages, nil
}

// complete fetches the rest of a large body, unless the message leaves the queue.
// REQUIRES: the listing has no other message between l.after and this one.
func (l *listing) complete(m *amqpjson.Message, id string) error {
	for after := l.after; m.Missing > 0; {
		page, err := l.fetch(after, 1, len(m.Body))
		if err != nil {
			return err
		}
		if len(page.Messages) == 0 && page.Next != nil { // A search has not come as far yet.
			after = *page.Next
			continue
		}
		if len(page.Messages) == 0 || page.Messages[0].ID != id {
			return nil
		}
		piece, err := page.Messages[0].Message()
		if err != nil {
			return err
		}
		if len(piece.Body)+piece.Missing != m.Missing {
			return exit.Errorf(exit.Failure, "upgrade the brokers to release 0.8.0", "the broker shows only the first %d bytes of message %s", len(m.Body), id)
		}
		m.Body, m.Missing = append(m.Body, piece.Body...), piece.Missing
	}
	return nil
}

// fetch returns the messages behind an id, without the first bytes of their bodies.
func (l *listing) fetch(after string, count, skip int) (page apitypes.Browsed, err error) {
	query := maps.Clone(l.query)
	query.Set("after", after)
	query.Set("count", strconv.Itoa(count))
	query.Set("skip", strconv.Itoa(skip))
	query.Set("truncate", strconv.Itoa(maxPiece))
	route, vhost := "/messages?", l.command.String("vhost")
	if l.isDelayed {
		route = "/delayed?"
	}
	err = api.GetPatiently(l.command, api.QueuePath(vhost, l.queue)+route+query.Encode(), &page)
	if err != nil {
		return page, exit.IfNotFound(err, "see mirrormq queue list; only MirrorMQ's brokers can show messages", "there is no queue %q in vhost %q", l.queue, vhost)
	}
	if l.queueTag != "" && page.QueueTag != l.queueTag {
		return page, exit.Errorf(exit.Failure, "run the command again", "queue %q has numbered its messages anew, so the output is incomplete", l.queue)
	}
	l.queueTag = page.QueueTag
	return page, nil
}

// leavesOutDelayed reports whether the queue has delayed messages that the listing would otherwise select.
func (l *listing) leavesOutDelayed() bool {
	if l.isDelayed {
		return false
	}
	delayed := listing{command: l.command, queue: l.queue, isDelayed: true, query: url.Values{"match": l.query["match"]}}
	page, _ := delayed.fetch("", 1, 0) // The answer serves only a hint.
	return len(page.Messages) > 0
}
