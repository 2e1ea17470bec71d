package backups

import (
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/backupfile"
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
