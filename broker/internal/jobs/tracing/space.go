package tracing

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A disk alarm blocks all publishers, so a trace must not cause one. A broker that holds a trace's stream:
//
//  1. pauses the trace at all brokers, when its disk is close to the alarm or is filling fast,
//  2. trims the stream while the disk is close to the alarm,
//  3. resumes the trace once the disk has had enough room for pauseTime.

const (
	// A disk's room is the number of bytes that can be written before its alarm begins. The disk is close to its alarm
	// if its room is below minRoom. It is filling fast if it would get that close within lookAhead ticks.
	minRoom, lookAhead = 64 << 20, 4
	// A pause ends after pauseTime with enough room.
	pauseTime = 5 * time.Second
)

// shortage describes a trace's latest pause: which broker lacked space, and until when. It is a stored format.
type shortage struct {
	Broker string    `json:"broker"`
	Ended  time.Time `json:"ended,omitzero"`
}

func (s shortage) lasts() bool { return s.Broker != "" && s.Ended.IsZero() }

// diskWatch holds the disk's room at the last tick, and when it last lacked room. The service's goroutine owns it.
type diskWatch struct {
	room    int64
	shortAt time.Time
}

// guardDisk pauses, trims and resumes traces as described above. The service calls it in each tick, every 250 ms.
func (s *Service) guardDisk(w *diskWatch, all []definition) (err error) {
	ctx, cancel := context.WithTimeout(s.Context, tidyTime)
	defer cancel()
	room := s.DiskRoom()
	usedInTick := w.room - room
	isShort := room < minRoom
	isFillingFast := room < minRoom+lookAhead*usedInTick
	w.room = room
	if isShort || isFillingFast {
		w.shortAt = time.Now()
	}
	for _, d := range all {
		stream := s.Metadata.Queue(d.Vhost, d.Stream)
		hasReplica := stream != nil && s.Metadata.Groups.Get(stream.Group) != nil
		switch {
		case hasReplica && (isShort || isFillingFast):
			err = errors.Join(err, s.giveUpSpace(ctx, d, stream, isShort))
		case d.Shortage.lasts() && time.Since(w.shortAt) >= pauseTime && s.mayEnd(d.Shortage):
			d.Shortage.Ended = s.Clock.Date().UTC()
			err = errors.Join(err, s.Metadata.Record(ctx, topology.AppendSwapRecord(nil, d.stored, d.value())))
		}
	}
	return err
}

// mayEnd reports whether this broker may end a pause. The broker that lacked space ends it. If that broker is gone, the
// topology's leader does.
func (s *Service) mayEnd(short shortage) bool {
	if short.Broker == s.Broker {
		return true
	}
	leadsTopology := s.Metadata.LeadingTerm() != 0
	return leadsTopology && !slices.Contains(s.Metadata.Cluster.Peers.Living(), short.Broker)
}

// giveUpSpace pauses a trace. If the flag "trims" is set, it also removes the older half of the steps, or all of
// them if they fill at most two segments. It leaves a trace below minBytes alone, because that would hardly help the
// disk.
func (s *Service) giveUpSpace(ctx context.Context, d definition, stream *topology.Queue, trims bool) error {
	group := s.Metadata.Gateways.Get(stream.Group)
	info, err := group.Stream(ctx, stream.ID, "")
	if err != nil || info.Bytes < minBytes {
		return err
	}
	if !d.Shortage.lasts() {
		s.Logger.Warn("a trace gives up its space, because the disk is close to its alarm", "trace", d.Name, "vhost", d.Vhost)
		d.Shortage = shortage{Broker: s.Broker}
		err = s.Metadata.Record(ctx, topology.AppendSwapRecord(nil, d.stored, d.value()))
	}
	if err != nil || !trims {
		return err
	}
	// The cut removes the steps before this offset. It frees only whole segments, so cutting half of a short stream
	// might free nothing.
	offset := info.Next
	// MaxBytes/segments is the size of one segment.
	if int64(info.Bytes) > 2*d.MaxBytes/segments {
		offset -= (info.Next - info.First) / 2
	}
	_, err = group.SubmitAndWait(ctx, queue.AppendCutStream(raftgroup.TakeOps(), stream.ID, offset))
	s.FreeLog() // The removed steps stay on disk until the log drops them.
	return err
}
