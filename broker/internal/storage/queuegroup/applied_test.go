package queuegroup

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
)

func TestTheBodiesOfAMirrorThatLagsAreUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := new(Group)
		g.applied.init(1)
		if err := g.AwaitApplied(2); !errors.Is(err, gateway.ErrBodyUnavailable) {
			t.Errorf("the wait for an entry that never comes returns %v, want ErrBodyUnavailable", err)
		}
	})
}
