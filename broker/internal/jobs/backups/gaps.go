package backups

import (
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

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

// noteGap reports a restored gap to the operator. Below chunks.GapLevel it fails, because an older broker can't
// apply the part.
func (e *enqueuer) noteGap(q *topology.Queue, p *chunks.Part) error {
	gap := backupfile.GapOf(q, p)
	if e.Metadata.FormatLevel() < chunks.GapLevel {
		return Conflict{fmt.Errorf("%v, and a gap needs release 0.5.0 on all brokers", gap)}
	}
	e.done.Gaps = e.done.Gaps.With(gap)
	return nil
}
