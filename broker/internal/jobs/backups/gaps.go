package backups

import (
	"context"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// LossListener may be implemented by a backup's writer. It then gets backupfile.Head.SetAside before the first write.
type LossListener interface {
	NoteLosses([]apitypes.SetAside)
}

// lossesIn returns the earlier losses that may have hit a backup's queues. A loss is named before its messages leave, so
// a call after the capture misses none.
func (s *Store) lossesIn(ctx context.Context, saved *topology.State) []apitypes.SetAside {
	if s.SetAside == nil {
		return nil
	}
	return slices.DeleteFunc(s.SetAside(ctx), func(loss apitypes.SetAside) bool {
		return loss.Queue != "" && saved.Queue(loss.Vhost, loss.Queue) == nil
	})
}

// output writes a backup's pieces.
type output struct {
	*backupfile.Writer
	state      *topology.State
	allowsGaps bool
}

// piece writes one piece of a backlog. It refuses a stream's gap, unless the client has asked for gaps: a client
// that doesn't look for them would take the backup for complete.
func (o output) piece(encoded []byte) error {
	if p := backupfile.GapPart(encoded); p != nil && !o.allowsGaps {
		if q := o.state.QueueByID(p.Queue); q != nil {
			return fmt.Errorf("%v: to save the rest, ask with gaps=true", backupfile.GapOf(q, p))
		}
	}
	return o.Messages(encoded)
}
