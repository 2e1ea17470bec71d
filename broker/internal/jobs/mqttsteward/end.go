package mqttsteward

import (
	"context"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/devices"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// The functions of this file end sessions for an operator, at any broker. They take the steps of an expiry, so a
// pending will is published, and a steward finishes the work after a failure.

// maxEnded bounds the sessions that one call of EndUnused ends. They run together, and so share their commits.
const maxEnded = maxTasks

// errMigration protects the messages of a device that has continued its session at the old broker.
var errMigration = apitypes.Refused("a migration is under way, so a device may use its session at the old broker: finish the migration first")

// End ends a session, and deletes its queues with their messages. It returns apitypes.ErrNotFound if there is no
// such session, and apitypes.ErrRefused if its client is connected.
func End(ctx context.Context, config *Config, vhost, client string) error {
	if err := config.Sessions.Record(ctx, nil); err != nil { // This broker must know the latest holder.
		return err
	}
	session := config.Sessions.Session(vhost, client)
	if session == nil {
		return apitypes.ErrNotFound
	}
	err := end(ctx, config, vhost, session)
	if err == errOvertaken {
		return apitypes.Refused("the session of client %q is in use: close its connection first", client)
	}
	return err
}

// EndUnused ends some of a vhost's sessions whose clients have been away for at least the given time. The caller
// repeats it while sessions remain. The result holds even after an error.
func EndUnused(ctx context.Context, config *Config, vhost string, away time.Duration) (done apitypes.DeletedMQTTSessions, err error) {
	if err := config.Sessions.Record(ctx, nil); err != nil {
		return done, err
	}
	var unused []*devices.Session
	latest := time.Now().Add(-away).UnixMilli()
	config.Store.View(func(t *topology.State) {
		for session := range t.Devices(vhost).Sessions() {
			if session.IsAwaySince(latest) {
				unused = append(unused, session)
			}
		}
	})
	results := make([]error, min(len(unused), maxEnded))
	var tasks sync.WaitGroup
	for i := range results {
		tasks.Go(func() { results[i] = end(ctx, config, vhost, unused[i]) })
	}
	tasks.Wait()
	done.Remaining = len(unused) - len(results)
	for _, result := range results {
		switch result {
		case nil:
			done.Deleted++
		case errOvertaken: // Its client is back, or the steward has it.
		default:
			err = result
		}
	}
	return done, err
}

// end returns errOvertaken, and changes nothing, if the session is in use or has changed its holder.
func end(ctx context.Context, config *Config, vhost string, session *devices.Session) error {
	if session.Broker != "" {
		return errOvertaken
	}
	t := task{Config: config, vhost: vhost}
	migrates := false
	config.Store.View(func(state *topology.State) {
		t.plan = planFor(state, vhost, session, time.Now().UnixMilli())
		migrates = state.HasTwins()
	})
	if migrates {
		return errMigration
	}
	t.expired = true
	t.holder = config.Sessions.NewHolder()
	err := t.run(ctx)
	config.Sessions.EndHolder(t.holder, failureOf(err))
	return err
}
