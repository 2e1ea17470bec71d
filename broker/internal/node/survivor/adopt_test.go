package survivor

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// A broker that has crashed has entries after its checkpoint.
func TestAnAdoptedReplicaHasTheEntriesAfterItsCheckpoint(t *testing.T) {
	own, other := newLostBroker(t, "q", queue.Settings{}), newLostBroker(t, "q", queue.Settings{})
	other.store(cutTime, queue.AppendCreate(nil, 2, queue.Settings{}))
	testsupport.Must(t, own.copyReplica(other.Survivor, 1))
	r, err := own.readRemnant(1, 0)
	testsupport.Must(t, err)
	defer r.streams.Files.Close()
	if queues := r.state.Queues(); len(queues) != 2 {
		t.Errorf("the adopted replica has the queues %v, want both", queues)
	}
}
