package migration

import (
	"context"
	"encoding/base64"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const (
	// copiedNote holds the copier's memory of the objects that both sides have had. State.HasMigratedDefinitions in
	// package topology knows its name.
	copiedNote = "copied"
	// importTimeout bounds one reading of the old broker's definitions, together with their import.
	importTimeout = 5 * time.Minute
	// syncRest is the pause after a round of copying, as a multiple of that round's duration. An export
	// of thousands of queues would otherwise keep a core of the old broker busy.
	syncRest = 3
	// maxNotCopied limits the warnings about objects that are not copied.
	maxNotCopied = 5
)

// withCopier calls fn with a copier for the session's old broker.
func withCopier(s *session, fn func(*copier.Copier) error) error {
	old, err := oldbroker.New(s.source)
	if err != nil {
		return err
	}
	defer old.Close()
	old.SetFence(s.attempt.CheckFence, s.logger)
	c := s.copying
	c.Logger, c.Owner, c.Vhosts, c.OwnURIs = s.logger, s.attempt.Owner, s.source.Vhosts, s.ownURIs
	c.Fence = s.attempt.Fence()
	c.OldPassword, c.RunningLinks, c.Handover = old.PasswordOf(c.Owner), old.RunningLinks, s.handover().Handover
	c.Read = func(ctx context.Context) (copier.Export, error) {
		text, err := old.Definitions(ctx)
		return exportOf(s.oldBroker, text, old.HasAPI()), err
	}
	if old.HasAMQP() {
		c.Dial, c.CheckUnbound, c.HasWorker = s.dialOldFenced, old.CheckUnbound, s.hasWorker
	}
	c.Load = func() []byte {
		data, _ := base64.StdEncoding.DecodeString(s.note(copiedNote)) // Only Store writes the note.
		return data
	}
	c.Store = func(ctx context.Context, data []byte) error {
		return s.saveNote(ctx, copiedNote, base64.StdEncoding.EncodeToString(data))
	}
	return fn(copier.New(c))
}

func exportOf(old apitypes.OldBroker, text []byte, live bool) copier.Export {
	return copier.Export{JSON: text, Live: live, LimitsDeliveries: oldbroker.IsRabbitMQ(old, 4, 0), VoidIsText: oldbroker.IsRabbitMQ(old, 1, 0)}
}

func makeDefinitions(ctx context.Context, s *session) (made apitypes.MigrationTotals, leftOut []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, importTimeout)
	defer cancel()
	err = withCopier(s, func(c *copier.Copier) error {
		result, err := c.Make(ctx)
		made, leftOut = result.Comes, describeLeftOut(result.LeftOut)
		return err
	})
	return made, leftOut, err
}

func makeHeldBack(ctx context.Context, s *session) (leftOut, warnings []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, importTimeout)
	defer cancel()
	var omitted []apitypes.LeftOut
	err = withCopier(s, func(c *copier.Copier) (err error) {
		omitted, warnings, err = c.MakeLinks(ctx)
		return err
	})
	return describeLeftOut(omitted), warnings, err
}

func describeLeftOut(list []apitypes.LeftOut) (texts []string) {
	for _, one := range list {
		texts = append(texts, one.String())
	}
	return texts
}

// syncDefinitions copies new definitions until ctx ends. It shows its trouble as warnings, because the
// bridges can go on without it.
func syncDefinitions(ctx context.Context, s *session) error {
	return withCopier(s, func(c *copier.Copier) error {
		for {
			start := time.Now()
			syncOnce(ctx, s, c)
			if err := base.Sleep(ctx, min(max(s.timing.Look, syncRest*time.Since(start)), s.timing.MaxRetry)); err != nil {
				return err
			}
		}
	})
}

func syncOnce(ctx context.Context, s *session, c *copier.Copier) {
	limited, cancel := context.WithTimeout(ctx, importTimeout)
	defer cancel()
	refused, err := c.Sync(limited)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		s.warn("sync", "new definitions are not copied at present: "+err.Error())
		return
	}
	s.warn("sync", "")
	for i := range maxNotCopied {
		text := ""
		if more := len(refused) - maxNotCopied; i == maxNotCopied-1 && more > 0 {
			text = fmt.Sprintf("not copied: %s (and %d more)", refused[i], more)
		} else if i < len(refused) {
			text = "not copied: " + refused[i].String()
		}
		s.warn(fmt.Sprint("not copied ", i), text)
	}
}
