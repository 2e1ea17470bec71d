package streamclients

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// scene is a short story from the manual.
type scene struct {
	name string
	play func(*visit)
}

var scenes = []scene{
	{"a stream's life", createAndDelete},
	{"refused requests", askTheImpossible},
	{"a super stream", routeOverPartitions},
	{"shared partitions", sharePartitions},
	{"late offsets", storeAfterLeaving},
	{"starts and credit", startEverywhere},
	{"timestamps", startAtATime},
	{"filters", filterChunks},
	{"retention by size", retainBySize},
	{"retention by age", retainByAge},
	{"a producer's name", claimAName},
	{"stored offsets", storeOffsets},
	{"permissions", actWithoutPermission},
	{"refused logins", failToLogIn},
	{"new secrets", renewSecrets},
	{"bad frames", sendBadFrames},
}

func (s scene) event() stage.Event { return stage.Event("the stream tourist has seen " + s.name) }

func sceneEvents() (events []stage.Event) {
	for _, s := range scenes {
		events = append(events, s.event())
	}
	return events
}

// These users may only read, or only write.
const onlyReads, onlyWrites = "stream-reads", "stream-writes"

func prepareUsers(a *stage.Actor) error {
	add := func(user, read, write string) error {
		return errors.Join(
			a.Prepare(http.MethodPut, "users/"+user, stage.Object{"password": user, "tags": ""}),
			a.Prepare(http.MethodPut, "permissions/%2F/"+user, stage.Object{"configure": "", "read": read, "write": write}),
		)
	}
	return errors.Join(add(onlyReads, ".*", ""), add(onlyWrites, "", ".*"))
}

// tour plays the scenes in turn, from a random one on.
func tour(a *stage.Actor) {
	for n := a.IntN(len(scenes)); a.Working(); n++ {
		s := scenes[n%len(scenes)]
		v := &visit{a: a, stream: fmt.Sprintf("%s.%d", a.Name, n)}
		a.Tell("begins the scene %q on %s", s.name, v.stream)
		s.play(v)
		if v.err == nil {
			a.Reach(s.event())
			a.Progress()
		}
		v.leave()
		a.Rest(100*time.Millisecond, time.Second)
	}
}

// visit is one playing of a scene. After the first error its visitors do nothing, so that a scene can be
// written without conditions.
type visit struct {
	a      *stage.Actor
	stream string // a new name
	err    error

	conns   []*conn
	creator *visitor // of the stream, if it must be deleted
}

// connect returns a visitor that is logged in at a random broker.
func (v *visit) connect(user string) *visitor {
	return v.add(func(b stage.Broker) (*conn, error) { return connect(v.a, b, user) })
}

// connectBeside is like connect, at the broker of another visitor.
func (v *visit) connectBeside(other *visitor) *visitor {
	return v.add(func(stage.Broker) (*conn, error) { return connect(v.a, other.c.broker, guest) })
}

// dial returns a visitor that has sent nothing yet.
func (v *visit) dial() *visitor {
	return v.add(func(b stage.Broker) (*conn, error) { return dial(v.a, b) })
}

// add tries each broker, because some of them don't run yet, or not any more.
func (v *visit) add(open func(stage.Broker) (*conn, error)) *visitor {
	if v.err != nil {
		return &visitor{visit: v}
	}
	first := v.a.IntN(len(v.a.Brokers))
	var c *conn
	for _, b := range slices.Concat(v.a.Brokers[first:], v.a.Brokers[:first]) {
		if c, v.err = open(b); v.err == nil {
			v.conns = append(v.conns, c)
			break
		}
	}
	return &visitor{v, c}
}

// create creates the visit's stream, and returns a visitor that has declared the unnamed publisher "one".
func (v *visit) create(arguments map[string]string) *visitor {
	v.creator = v.connect(guest)
	v.creator.call(proto.OK, proto.Create, v.stream, arguments)
	v.creator.call(proto.OK, proto.DeclarePublisher, one, "", v.stream)
	return v.creator
}

func (v *visit) leave() {
	if v.creator != nil {
		v.creator.call(proto.OK, proto.Delete, v.stream)
	}
	for _, c := range v.conns {
		c.end(v.err)
	}
}
