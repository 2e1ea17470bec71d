package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

func TestTheTimeGoesOnFromAnEntryThatIsAheadOfTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Replica{State: queue.NewMachine(), Clock: clustertime.New(clustertime.Config{}).Group(1)}
		last := time.Now().Add(time.Hour).UnixNano()
		testsupport.Must(t, r.State.Apply(1, queue.AppendBatch(nil, last), new(queue.Effects)))
		for _, want := range []time.Duration{0, time.Minute} {
			if got := time.Duration(r.Time() - last); got != want {
				t.Errorf("the time is %v after the last entry, want %v", got, want)
			}
			<-time.After(time.Minute)
		}
	})
}
