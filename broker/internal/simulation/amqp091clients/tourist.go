package amqp091clients

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// The tourist has a vhost and users of its own. Each user's password is its name.
const (
	tourVhost      = "amqp091"
	restrictedUser = "amqp091-restricted" // has rights only on names that begin with "mine."
)

// scene checks one feature or refusal against the manual.
type scene struct {
	name string
	play func(t *tour)
}

var scenes = slices.Concat(topologyScenes, routingScenes, queueScenes, consumerScenes, streamScenes, accessScenes, framingScenes)

func prepare(a *stage.Actor) error {
	const mine = `^mine\.`
	return errors.Join(
		a.Prepare(http.MethodPut, "vhosts/"+tourVhost, stage.Object{}),
		a.Prepare(http.MethodPut, "permissions/"+tourVhost+"/guest", rights(".*")),
		a.Prepare(http.MethodPut, "users/"+restrictedUser, stage.Object{"password": restrictedUser, "tags": ""}),
		a.Prepare(http.MethodPut, "permissions/"+tourVhost+"/"+restrictedUser, rights(mine)),
	)
}

func rights(pattern string) stage.Object {
	return stage.Object{"configure": pattern, "write": pattern, "read": pattern}
}

// playTourist plays the scenes about promises first, because they catch an early answer without any fault.
// A run has time for only some of the others.
func playTourist(p *program) {
	left := slices.Clone(promiseScenes)
	for number := 1; p.Working(); number++ {
		if len(left) == 0 {
			left = slices.Clone(scenes)
		}
		i := p.IntN(len(left))
		p.visit(left[i], fmt.Sprintf("%s.%d", p.Name, number))
		left = slices.Delete(left, i, i+1)
		p.Rest(0, 200*time.Millisecond)
	}
}

// visit plays one scene. The prefix makes the names of its objects unique.
func (p *program) visit(s scene, prefix string) {
	p.Tell("begins the scene: %s", s.name)
	shared := &trip{
		program: p, prefix: prefix, faults: p.Faults(), cutWrites: p.CutWrites(),
		healthy: p.Faults() == 0 || p.Phase() >= stage.Calm,
	}
	t := shared.enter(shared.tourist("guest"))
	if shared.goesWell() {
		s.play(t)
	}
	for _, removal := range slices.Backward(shared.removals) {
		if shared.goesWell() {
			t.call(removal)
		}
	}
	switch err := shared.end(); {
	case err == nil:
		p.Progress()
	case p.isExcused(err) || shared.metFault():
		p.Tell("abandons the scene: %v", err)
	default:
		p.Failf("the scene %q: %v", s.name, err)
	}
}
