package migration

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/migrationstate"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// These limits keep a record below the 64 KiB of a parameter's value. They count encoded bytes.
const (
	maxSourceBytes  = 24 << 10
	maxLeftOutBytes = 28 << 10
	maxRemarksBytes = 8 << 10
)

// suppliedNote holds the fields Definitions and Queues of the source, which may be long.
const suppliedNote = "supplied"

// The phases of the step finish.
const (
	phaseLastDrain = ""        // the users are locked out, and the bridges drain once more
	phaseCleanUp   = "cleanup" // the held-back links are made, and the secrets are erased
)

// record is the state of a migration. Its JSON is a stored format: its fields must keep their JSON
// names.
type record struct {
	// Source holds passwords. When the migration is done, only its fields Vhosts and Ordered remain.
	Source apitypes.MigrationSource `json:"source"`
	// Renewals counts the changes of the credentials.
	Renewals  int                `json:"renewals,omitempty"`
	OldBroker apitypes.OldBroker `json:"old_broker"`
	Vhosts    []string           `json:"vhosts"`
	Started   time.Time          `json:"started"`
	position
	StepSince time.Time `json:"step_since"`

	Made        apitypes.MigrationTotals `json:"made"`
	LeftOut     []string                 `json:"left_out,omitempty"`
	MoreLeftOut int                      `json:"more_left_out,omitempty"`
	// Remarks lists what the step finish could not do.
	Remarks []string `json:"remarks,omitempty"`

	fence  migrationstate.Fence
	stored parameters.Parameter // the parameter that the record was read from
	// hasRights says whether the owner is still an administrator.
	hasRights bool
}

// recordOf returns nil if the cluster has no migration.
func recordOf(s *topology.State) *record {
	r := &record{stored: s.Parameters().MigrationRecord(), fence: s.Migration().Fence()}
	if r.stored.Value == "" || json.Unmarshal([]byte(r.stored.Value), r) != nil {
		return nil
	}
	owner := s.Users().Actor(r.stored.Owner)
	r.hasRights = owner != nil && owner.HasTag(users.Administrator)
	return r
}

func readRecord(metadata link.Metadata) (r *record) {
	metadata.View(func(s *topology.State) { r = recordOf(s) })
	return r
}

func (r *record) bridgesMessages() bool { return len(r.Source.URIs) > 0 }

// advanceTo changes the position, and notes when a new step began.
func (r *record) advanceTo(p position) {
	if p.Step != r.Step || p.Back != r.Back {
		r.StepSince = time.Now().UTC()
	}
	r.position = p
}

func (r *record) addLeftOut(texts []string) {
	var dropped int
	r.LeftOut, dropped = firstThatFit(slices.Concat(r.LeftOut, texts), maxLeftOutBytes)
	r.MoreLeftOut += dropped
}

func (r *record) addRemarks(texts ...string) {
	for _, text := range texts {
		if !slices.Contains(r.Remarks, text) {
			r.Remarks, _ = firstThatFit(append(r.Remarks, text), maxRemarksBytes)
		}
	}
}

// firstThatFit returns the first texts whose JSON has at most the given size, and the number of the others.
func firstThatFit(texts []string, size int) (kept []string, dropped int) {
	for i, text := range texts {
		if size -= len(encode(text)) + len(","); size < 0 {
			return texts[:i], len(texts) - i
		}
	}
	return texts, 0
}

// changeRecord applies a change to the stored record, and repeats that until no other change has come
// between. So the change must have no effect on a record that it has changed before. An owner other
// than "" takes the migration over if the present owner is no administrator.
func changeRecord(ctx context.Context, metadata link.Metadata, fence migrationstate.Fence, owner string, change func(*record) error) error {
	for {
		r := readRecord(metadata)
		if r == nil || r.fence != fence {
			return errReplaced
		}
		if err := change(r); err != nil {
			return err
		}
		newOwner, value := owner, encode(r)
		if r.hasRights {
			newOwner = ""
		}
		if value == r.stored.Value && newOwner == "" {
			return nil
		}
		if err := commit(ctx, metadata, topology.AppendSwapMigration(nil, fence, r.stored.Value, value, newOwner)); err != nil {
			return err
		}
		if now := readRecord(metadata); (now != nil && now.stored.Value == value) || (r.Step == apitypes.StepCancel && now == nil) {
			return nil
		}
	}
}

// commit sends ops to the topology. The caller reads the topology to learn whether they had an effect.
func commit(ctx context.Context, metadata link.Metadata, ops []byte) error {
	results, err := metadata.Change(ctx, ops)
	if err != nil {
		return fmt.Errorf("no majority of the brokers has stored the migration's state yet, and the change may take effect later: %w", err)
	}
	if slices.ContainsFunc(results, func(r topology.OpResult) bool { return r.Code == topology.NoUser }) {
		return apitypes.Forbidden("your user was deleted")
	}
	return nil
}

// forget deletes a migration with its counts and notes.
func forget(ctx context.Context, metadata link.Metadata, fence migrationstate.Fence) error {
	for r := readRecord(metadata); r != nil && r.fence == fence; r = readRecord(metadata) {
		if err := commit(ctx, metadata, topology.AppendSwapMigration(nil, fence, r.stored.Value, "", "")); err != nil {
			return err
		}
	}
	return nil
}
