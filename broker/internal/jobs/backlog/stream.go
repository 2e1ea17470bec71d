package backlog

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
	"github.com/mirrormq/mirrormq/queue"
)

var errNoStream = apitypes.Invalid("only a stream has offsets and times")

// eachInStream is like each, for a stream. It ends at the stream's end at the time of the call.
func (s *Store) eachInStream(ctx context.Context, q *topology.Queue, wanted Selection, fn func(*queue.Browsed, *entry.Content) bool) (part Part, err error) {
	group := s.Gateways.Get(q.Group)
	if group == nil {
		return part, ErrNotHere
	}
	info, err := group.Stream(ctx, q.ID, "")
	from, since := max(uint64(wanted.After), info.First), int64(0)
	if err == nil && wanted.Since > 0 {
		var found uint64
		found, since, err = group.SearchStream(ctx, q.ID, wanted.Since)
		from = max(from, found)
	}
	if err != nil || from >= info.Next {
		return part, err
	}
	reader, matcher, until := s.Bodies.StreamReader(q.Group, q.ID, from, since), newMatcher(wanted), time.Now().Add(partTime)
	var decoder convert.Decoder
	var run []byte
	for {
		if err := reader.Await(ctx); err != nil {
			return part, err
		}
		if run, err = reader.Read(ctx, run); err != nil {
			return part, err
		}
		for c, rest := chunks.Chunk(nil), run; len(rest) > 0; {
			c, rest = chunks.Split(rest)
			for offset, stored := range c.Messages(from) {
				m := decoder.Decode(stored, -1)
				m.Properties = queueargs.WithoutProducer(m.Properties)
				content := entry.Content{Exchange: m.Exchange, RoutingKey: m.RoutingKey, Properties: m.Properties, Body: m.Body}
				part.Next, part.Looked = entry.MessageID(offset+1), part.Looked+1
				var one queue.Browsed
				one.ID, one.EnqueuedAt = part.Next, c.Time()*int64(time.Millisecond)
				if stop := (matcher.matches(&content) && !fn(&one, &content)) || time.Now().After(until); stop && offset+1 != info.Next {
					return part, nil
				}
			}
			if c.Next() >= info.Next {
				return Part{Looked: part.Looked}, nil
			}
		}
	}
}
