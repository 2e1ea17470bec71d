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

// Traces give up their space before a disk alarm can begin. A broker that comes close to its alarm pauses the traces
// whose streams it holds, at all brokers, and cuts those streams until it has room again.

const (
	// minRoom is the distance from the alarm at which that begins, plus what the disk may lose in lookAhead ticks.
	minRoom, lookAhead = 64 << 20, 4
	// A pause ends after pauseTime with enough room.
	pauseTime = 5 * time.Second
)

// shortage is the latest time at which a trace has given up its space. It is a stored format.
type shortage struct {
	Broker string    `json:"broker"`
	Ended  time.Time `json:"ended,omitzero"`
}

func (s shortage) lasts() bool { return s.Broker != "" && s.Ended.IsZero() }

// diskWatch belongs to the service's goroutine.
type diskWatch struct {
	room    int64
	shortAt time.Time
}

func (s *Service) guardDisk(w *diskWatch, all []definition) (err error) {
	ctx, cancel := context.WithTimeout(s.Context, tidyTime)
	defer cancel()
	room := s.DiskRoom()
	isShort, isFalling := room < minRoom, room < minRoom+lookAhead*(w.room-room)
	w.room = room
	if isShort || isFalling {
		w.shortAt = time.Now()
	}
	for _, d := range all {
		stream := s.Metadata.Queue(d.Vhost, d.Stream)
		switch isHere := stream != nil && s.Metadata.Groups.Get(stream.Group) != nil; {
		case isHere && (isShort || isFalling):
			err = errors.Join(err, s.giveUpSpace(ctx, d, stream, isShort))
		case d.Shortage.lasts() && time.Since(w.shortAt) >= pauseTime && s.mayEnd(d.Shortage):
			d.Shortage.Ended = time.Now().UTC()
			err = errors.Join(err, s.Metadata.Record(ctx, topology.AppendSwapRecord(nil, d.stored, d.value())))
		}
	}
	return err
}

func (s *Service) mayEnd(short shortage) bool {
	return short.Broker == s.Broker || (s.Metadata.LeadingTerm() != 0 && !slices.Contains(s.Metadata.Cluster.Peers.Living(), short.Broker))
}

// giveUpSpace leaves a small trace alone, because its end would not help the disk.
func (s *Service) giveUpSpace(ctx context.Context, d definition, stream *topology.Queue, cuts bool) error {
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
	if err != nil || !cuts {
		return err
	}
	offset := info.Next // Only whole segments are freed.
	if int64(info.Bytes) > 2*d.MaxBytes/segments {
		offset -= (info.Next - info.First) / 2
	}
	_, err = group.SubmitAndWait(ctx, queue.AppendCutStream(raftgroup.TakeOps(), stream.ID, offset))
	s.FreeLog()
	return err
}
