package mqttsteward

import (
	"context"
	"sync"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// The functions of this file end sessions for an operator, at any broker. They take the steps of an expiry, so a
// pending will is published, and a steward finishes the work after a failure.

// errMigration protects the messages of a client that has continued its session at the old broker.
var errMigration = apitypes.Refused("a migration is under way, so a client may use its session at the old broker: finish the migration first")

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

// EndAll ends those of the given sessions that are unused, and still have the same holders. They run together, and
// so share their commits. It returns the ended ones, even after an error.
func EndAll(ctx context.Context, config *Config, vhost string, sessions []*mqttstate.Session) (ended []*mqttstate.Session, err error) {
	results := make([]error, len(sessions))
	var tasks sync.WaitGroup
	for i := range results {
		tasks.Go(func() { results[i] = end(ctx, config, vhost, sessions[i]) })
	}
	tasks.Wait()
	for i, result := range results {
		switch result {
		case nil:
			ended = append(ended, sessions[i])
		case errOvertaken: // Its client is back, or the steward has it.
		default:
			err = result
		}
	}
	return ended, err
}

// end returns errOvertaken, and changes nothing, if the session is in use or has changed its holder.
func end(ctx context.Context, config *Config, vhost string, session *mqttstate.Session) error {
	if session.Broker != "" {
		return errOvertaken
	}
	t := task{Config: config, vhost: vhost}
	migrates := false
	config.Store.View(func(state *topology.State) {
		t.plan = planFor(state, vhost, session, config.Clock.Now().UnixMilli())
		migrates = state.Migration().HasCopiedDefinitions()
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
