// Package copier copies definitions between the old broker and this cluster during a migration.
//
//   - [Copier.Preview] says what a migration would create, and changes nothing.
//   - [Copier.Make] adapts the old broker's definitions (adapt.go), and imports them.
//   - [Copier.Sync] copies what was added on either side since then (sync.go).
//   - [Copier.StartOverlap] starts the links that both sides must run for a moment (handover.go).
//   - [Copier.MakeLinks] imports the shovels and federation settings that Make has held back (links.go).
//
// Every call can be repeated. No call deletes an exchange, or a queue other than the old broker's queue of an MQTT
// session that has ended in this cluster (ended_sessions.go).
package copier

import (
	"context"
	"log/slog"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Config holds a Copier's dependencies. Preview needs neither Dial, Load nor Store.
type Config struct {
	Metadata    *metadata.Store
	Definitions *definitions.Store
	Logger      *slog.Logger
	// Fence guards all writes to this cluster's topology.
	Fence topology.Fence
	// Owner is the administrator who runs the migration.
	Owner string
	// OldPassword is the password of the old broker's user with the owner's name, or "" if it is unknown.
	OldPassword string
	// Vhosts lists the vhosts to copy. An empty list means all. Read must return only their definitions.
	Vhosts []string
	// Read returns the old broker's current definitions.
	Read func(context.Context) (Export, error)
	// RunningLinks returns the old broker's running links of a component, or nil if they are unknown.
	RunningLinks func(ctx context.Context, component string) (map[apitypes.QueueName]bool, error)
	// OwnURIs returns those URIs that lead to this cluster over the network.
	OwnURIs func(ctx context.Context, uris []string) map[string]bool
	// Handover is empty before the finish has stored one.
	Handover Handover
	// Parse is httpserver.ReadDefinitionsLeniently. Only package broker may import that package.
	Parse func([]byte) (*definitions.File, error)
	// Dial connects to a vhost of the old broker. If Dial is nil, nothing is copied to the old broker.
	// The connection must be fenced, or a paused broker's unbinding could undo its successor's binding.
	Dial func(ctx context.Context, vhost string) (*pumps.End, error)
	// CheckUnbound fails if the old broker's management API still lists a binding. It is set if Dial is.
	CheckUnbound func(ctx context.Context, b *topology.Binding, matches func(arguments map[string]any) bool) error
	// HasWorker reports whether the bridge of a queue may have a consumer. It is set if Dial is.
	HasWorker func(vhost, queue string) bool
	// Load returns the bytes that Store has last stored for this migration, or nil. They take 8 bytes
	// for each object, and must survive a change of the broker that runs the migration.
	Load  func() []byte
	Store func(context.Context, []byte) error
}

// Export holds the old broker's definitions.
type Export struct {
	// JSON is in RabbitMQ's export format. Each object names its vhost.
	JSON []byte
	// Live means that the old broker has just listed all its queues, exchanges and bindings. It is false
	// for a file, and if one of those lists could not be read.
	Live bool
	// LimitsDeliveries means that quorum queues have a default delivery limit, as in RabbitMQ from 4.0 on.
	LimitsDeliveries bool
	// VoidIsText means that the export shows a void argument as text, as RabbitMQ does. See RestoreVoids.
	VoidIsText bool
}

// Result says what comes over from the old broker.
type Result struct {
	apitypes.Imported
	// Comes counts the objects that come over. It counts no messages.
	Comes apitypes.MigrationTotals
	// HeldBack lists the objects and settings that wait for MakeLinks.
	HeldBack []apitypes.LeftOut
	// Policies holds this cluster's policies after the finish, by vhost. Only Preview sets it.
	Policies map[string][]policies.Policy
}

// Copier copies the definitions of one migration. One goroutine at a time may use it.
type Copier struct {
	config Config
	known  memory // nil until it is loaded
	stored []byte // the encoding of known that Config.Store has
	// missing holds the shared bindings that the previous round found on one side only.
	missing map[fingerprint]bool
	// refused holds the objects that a side has refused.
	refused map[fingerprint]refusal
	round   int // counts the calls of Sync
	// listed holds the omissions that adapt found in the first round. Make has reported those already.
	listed map[apitypes.LeftOut]bool
}

// New returns a Copier. It does no I/O.
func New(c Config) *Copier { return &Copier{config: c, refused: make(map[fingerprint]refusal)} }

// Preview returns what Make would return, but changes nothing.
func (c *Copier) Preview(ctx context.Context) (Result, error) {
	old, err := c.read(ctx)
	if err != nil {
		return Result{}, err
	}
	held, err := c.judgeLinks(ctx, old)
	if err != nil {
		return Result{}, err
	}
	for _, l := range slices.Backward(held) {
		fate := l.fate()
		if l.Stays() && !l.Idle {
			fate = l.leftOut("the finish refuses while it runs, because " + l.Obstacle())
		}
		old.heldBack = slices.Insert(old.heldBack, 0, fate)
	}
	result, err := c.importAll(ctx, old, true)
	var all map[objects.Key]policies.Policy
	c.config.Metadata.View(func(s *topology.State) { all = objects.ByKey(s.Policies()) })
	for _, p := range slices.Concat(old.file.Policies, old.links.Policies) {
		if policies.Check(&p.Is) == "" && !all[p.Is.Key()].SameAs(p.Is) { // An import treats a policy likewise.
			p.Is.Revise()
			all[p.Is.Key()] = p.Is
		}
	}
	result.Policies = make(map[string][]policies.Policy)
	for _, p := range all {
		result.Policies[p.Vhost] = append(result.Policies[p.Vhost], p)
	}
	return result, err
}

// Make imports the old broker's definitions. An object that does not fit is listed, and is no error.
func (c *Copier) Make(ctx context.Context) (Result, error) {
	old, err := c.read(ctx)
	if err != nil {
		return Result{}, err
	}
	result, err := c.importAll(ctx, old, false)
	if err != nil {
		return result, err
	}
	c.known = baseline(inventoryOf(old.file), c.clusterInventory())
	return result, c.store(ctx)
}

func (c *Copier) read(ctx context.Context) (*adapted, error) {
	export, err := c.config.Read(ctx)
	if err != nil {
		return nil, err
	}
	file, err := c.config.Parse(export.JSON)
	if err != nil {
		return nil, apitypes.Invalid("the definitions of the old broker: %w", err)
	}
	old := adapt(file)
	old.addStopped(c.config.Handover)
	if export.VoidIsText {
		old.restoreVoids()
	}
	old.live, old.limitsDeliveries = export.Live, export.LimitsDeliveries
	c.config.Metadata.View(func(s *topology.State) { protectOwner(file, s, c.config.Owner, c.config.OldPassword) })
	return old, nil
}

func (c *Copier) importAll(ctx context.Context, old *adapted, dryRun bool) (Result, error) {
	file := *old.file
	var changed []string
	c.config.Metadata.View(func(s *topology.State) {
		if len(c.config.Vhosts) > 0 {
			keepExistingUsers(&file, s)
		}
		changed = replacedUsers(&file, s)
		file.Permissions = slices.Concat(file.Permissions, ownerPermissions(&file, s, c.config.Owner))
	})
	done, err := c.importPart(ctx, &file, old, dryRun)
	done.Warnings = slices.Concat(done.Warnings, changed, old.warnings)
	return Result{Imported: done, Comes: count(old.file, done.LeftOut[min(len(old.file.LeftOut), len(done.LeftOut)):]), HeldBack: old.heldBack}, err
}

// importPart imports some of the old broker's objects, so that the new queues behave as they do there.
func (c *Copier) importPart(ctx context.Context, part *definitions.File, old *adapted, dryRun bool) (apitypes.Imported, error) {
	var added []string
	c.config.Metadata.View(func(s *topology.State) { keepQueueTypes(part, s) })
	if old.limitsDeliveries {
		var fresh map[object]bool
		c.config.Metadata.View(func(s *topology.State) { fresh = withDeadLetters(newQuorumQueues(part, s), old.file, s) })
		added = limitDeliveries(part, old.file, fresh)
	}
	done, err := c.config.Definitions.Import(ctx, part, definitions.Options{By: c.config.Owner, Fence: c.config.Fence, SkipInvalid: true, DryRun: dryRun})
	done.Warnings = append(done.Warnings, added...)
	return done, err
}

// count counts the objects of a file, without those that the import has refused.
func count(d *definitions.File, refused []apitypes.LeftOut) apitypes.MigrationTotals {
	counts := make(map[string]int)
	for o := range inventoryOf(d) {
		counts[o.kind]++
	}
	for _, one := range refused {
		if counts[one.Kind] > 0 {
			counts[one.Kind]--
		}
	}
	return apitypes.MigrationTotals{
		Users: counts[userKind], Policies: counts[policyKind],
		Exchanges: counts[exchangeKind], Queues: counts[queueKind], Bindings: counts[bindingKind],
	}
}

// change commits ops to this cluster's topology, unless another broker has taken the migration over.
func (c *Copier) change(ctx context.Context, ops []byte) error {
	m := c.config.Metadata
	_, err := m.Change(ctx, append(topology.AppendFence(nil, c.config.Fence), ops...))
	if err == nil && !m.Holds(c.config.Fence) {
		return topology.ErrFenced
	}
	return err
}
