package routing

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// surroundings is a connection and a cluster that never change.
type surroundings struct{ closes, isPartitioned bool }

func (s surroundings) IsClosing() bool                  { return s.closes }
func (s surroundings) LacksMajority(entry.GroupID) bool { return s.isPartitioned }
func (surroundings) NextClosing() <-chan struct{}       { return nil }
func (surroundings) NextChange() <-chan struct{}        { return nil }

func TestACloseOrAPartitionShortensTheWaitForTheTopology(t *testing.T) {
	for _, c := range []struct {
		surroundings
		evenIfPartitioned bool
		want              time.Duration
	}{
		{surroundings{}, false, time.Minute},
		{surroundings{closes: true}, true, shortPatience},
		{surroundings{isPartitioned: true}, false, shortPatience},
		{surroundings{isPartitioned: true}, true, time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			v := &Verifier{Router: &Router{Broker: &Broker{Cluster: c, PublishTimeout: time.Minute}}, Closing: c}
			began := time.Now()
			Wait{v, make(chan struct{}), began, c.evenIfPartitioned}.Run()
			if got := time.Since(began); got != c.want {
				t.Errorf("%+v: the wait took %v, want %v", c, got, c.want)
			}
		})
	}
}
