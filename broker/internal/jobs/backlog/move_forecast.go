package backlog

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Forecast returns the dry run of a whole move. It claims no message, and changes nothing.
func (s *Store) Forecast(ctx context.Context, move Move) (apitypes.DryRun, error) {
	f := &forecast{DryRun: apitypes.NewDryRun(), rooms: make(map[entry.QueueID]*targetRoom)}
	f.Move = new(apitypes.MoveForecast)
	j, err := s.newJob(ctx, move)
	if err != nil {
		return f.DryRun, err
	}
	last := move.Until
	if len(move.IDs) > 0 {
		move.After, move.Match, last = max(move.After, move.IDs[0]-1), "", move.IDs[len(move.IDs)-1]
	}
	var failure error
	isPastLast, bytes := false, 0
	add := func(m *queue.Browsed, content *entry.Content) bool {
		isPastLast = last != 0 && m.ID > last
		_, isListed := slices.BinarySearch(move.IDs, m.ID)
		if !isPastLast && !m.Unacked && (isListed || len(move.IDs) == 0) {
			failure = f.add(ctx, s, s.letterTo(j.from, j.to, *content))
		}
		bytes += int(m.Ref.Size)
		return failure == nil && !isPastLast && bytes < maxExaminedBytes
	}
	for looked := 0; !f.Move.Partial; {
		part, err := s.each(ctx, j.from, move.Selection, true, add)
		switch {
		case err != nil:
			return f.DryRun, err
		case failure != nil || isPastLast || part.Next == 0:
			return f.result(), failure
		}
		move.After = part.Next
		looked += part.Looked
		f.Move.Partial = looked >= maxExamined || bytes >= maxExaminedBytes
	}
	return f.result(), nil
}

// forecast counts the messages of a move.
type forecast struct {
	apitypes.DryRun
	rooms    map[entry.QueueID]*targetRoom
	expiring []*targetRoom // the targets in which the moved messages will expire
}

// lossMessageTTL is the cause of a loss in a target that has a TTL, but neither a consumer nor a dead-letter exchange.
const lossMessageTTL = "message_ttl"

func (f *forecast) result() apitypes.DryRun {
	for _, room := range f.expiring {
		if room.taken > 0 {
			f.Losses = append(f.Losses, apitypes.Loss{
				Vhost: room.queue.Vhost, Queue: room.queue.Name, Cause: lossMessageTTL,
				Messages: room.taken, Later: room.taken, Estimated: f.Move.Partial,
			})
		}
	}
	return f.DryRun
}

// targetRoom is the room that a target has left under the rule queue.RefuseIfFull.
type targetRoom struct {
	queue           *topology.Queue
	messages, bytes uint64
	taken           uint64 // the messages that the move gives it
	isFull          bool   // the target has refused a message, so it gets no later one
}

// add counts one message. Its letter is nil if it has no target.
func (f *forecast) add(ctx context.Context, s *Store, l *letter) error {
	if l == nil {
		f.Move.WithoutQueue++
		return nil
	}
	if f.rooms[l.to.ID] == nil {
		if err := f.measure(ctx, s, l.to); err != nil {
			return err
		}
	}
	room, size := f.rooms[l.to.ID], uint64(len(l.body))
	if !room.isFull && room.messages > 0 && size <= room.bytes {
		room.messages--
		room.bytes -= size
		room.taken++
		f.Move.Moved++
		return nil
	}
	if !room.isFull && len(f.Move.Full) < maxFull {
		f.Move.Full = append(f.Move.Full, apitypes.FullQueue{Queue: l.to.Name, Limit: queueargs.DescribeLimits(queueargs.Settings(l.to))})
	}
	room.isFull = true
	f.Move.Refused++
	return nil
}

// measure notes the room of a target.
func (f *forecast) measure(ctx context.Context, s *Store, to *topology.Queue) error {
	room, settings := &targetRoom{queue: to, messages: NoLimit, bytes: NoLimit}, queueargs.Settings(to)
	f.rooms[to.ID] = room
	if to.Deduplication().Header != "" {
		f.Losses = append(f.Losses, apitypes.Loss{Vhost: to.Vhost, Queue: to.Name, Cause: apitypes.LossDuplicates, Unknown: true})
	}
	_, _, _, deadLetters := queueargs.DeadLetterExchange(to)
	dropsExpired, isLimited := settings.Expires && !deadLetters, settings.MayDiscardNew() || settings.Refuses()
	if !dropsExpired && !isLimited {
		return nil
	}
	gateway := s.Gateways.Get(to.Group)
	if gateway == nil {
		return NoQueue(to.Vhost, to.Name)
	}
	counts, err := gateway.Requests.Count(ctx, to.ID)
	if err != nil {
		return err
	}
	if dropsExpired && (counts.Consumers == 0 || settings.Paused) {
		f.expiring = append(f.expiring, room)
	}
	if !isLimited {
		return nil
	}
	held := counts.Ready + counts.Delayed + either(settings.DropsHead(), counts.Unacked, 0)
	if settings.LimitsLength {
		room.messages = settings.MaxLength - min(held, settings.MaxLength)
	}
	if settings.ExpiresAtOnce() {
		room.messages = 0
	}
	limit := either(to.IsStream(), settings.Stream.MaxBytes, either(settings.LimitsBytes, settings.MaxBytes, NoLimit))
	room.bytes = limit - min(counts.Bytes, limit) // The count includes the properties.
	knowsBytes := limit == NoLimit || (counts.Bytes == 0 && !to.IsStream())
	f.Move.Estimated = f.Move.Estimated || counts.Consumers > 0 || !knowsBytes
	return nil
}
