package migration

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	// maxClients limits the clients that the status lists.
	maxClients = 100
	// catchUpTimeout limits the wait for the topology's leader before a status is read.
	catchUpTimeout = 500 * time.Millisecond
)

// linkID identifies the link of the migration.
var linkID = linkstate.LinkID{Kind: linkstate.MigrationLink, Name: "migration"}

// Config holds a Service's dependencies on the rest of the broker.
type Config struct {
	Links link.Config
	// CatchUp waits until this broker's topology has all committed changes.
	CatchUp func(context.Context) error
	Call    Call
	// Copier needs the fields Metadata, Definitions and Parse.
	Copier copier.Config
}

// Service answers the requests about the migration, and defines its link. It has no goroutine.
type Service struct {
	config Config
	// latest is the driver of this broker's latest attempt, or nil.
	latest atomic.Pointer[driver]
}

// New returns a Service. It does no I/O.
func New(config Config) *Service { return &Service{config: config} }

// Plan returns the link of the migration, if the cluster has one. See links.Plan.
func (m *Service) Plan(s *topology.State) []link.Spec {
	r := recordOf(s)
	if r == nil || r.Step == apitypes.StepDone {
		return nil
	}
	from, to := apitypes.LinkEnd{Protocol: "amqp091", URI: r.OldBroker.URI}, apitypes.LinkEnd{Protocol: "local"}
	if !r.bridgesMessages() {
		from = apitypes.LinkEnd{URI: r.OldBroker.API}
	}
	// A cancel restarts the link, which interrupts whatever the link waits for.
	settings := encode([]any{r.fence, r.Renewals, r.Vhosts, r.Step == apitypes.StepCancel})
	return []link.Spec{{
		ID: linkID, Owner: r.stored.Owner, Settings: settings, ReconnectDelay: timingFor(r.Source.QuietMillis).Look, Finite: true,
		Describe: apitypes.Link{Source: from, Destination: to}, Run: m.run,
	}}
}

// run makes one attempt of the link.
func (m *Service) run(ctx context.Context, a *link.Attempt) error {
	r := readRecord(a.Config.Metadata)
	if r == nil || r.Step == apitypes.StepDone {
		<-ctx.Done()
		return nil
	}
	s, err := m.sessionOf(a, r)
	if err != nil {
		return err
	}
	defer s.old.Close()
	s.counts = loadCounts(a.Config.Metadata, r.fence)
	d := &driver{session: s, metadata: a.Config.Metadata, fence: r.fence}
	if before := m.latest.Load(); before != nil && before.fence == d.fence {
		before.live.Lock()
		d.live.problem = before.live.problem // A step that keeps failing shows its problem while it tries again.
		before.live.Unlock()
	}
	m.latest.Store(d)
	defer func() {
		if ctx.Err() != nil {
			m.latest.CompareAndSwap(d, nil) // The session holds passwords.
		}
	}()
	return d.run(ctx)
}

// newSession returns a session without counts. The caller must close its field old.
func (m *Service) newSession(a *link.Attempt, source apitypes.MigrationSource) (*session, error) {
	old, err := oldbroker.New(source)
	if err != nil {
		return nil, apitypes.Invalid("%w", err)
	}
	old.SetFence(a.CheckFence, m.config.Links.Logger)
	return &session{
		attempt: a, source: source, old: old, timing: timingFor(source.QuietMillis),
		logger: m.config.Links.Logger, call: m.config.Call, copying: m.config.Copier,
	}, nil
}

// sessionOf is newSession for a stored migration.
func (m *Service) sessionOf(a *link.Attempt, r *record) (*session, error) {
	source := r.Source
	if text := readNote(m.config.Links.Metadata, suppliedNote); text != "" {
		if err := json.Unmarshal([]byte(text), &source); err != nil {
			return nil, fmt.Errorf("the stored definitions of the old broker: %w", err)
		}
	}
	s, err := m.newSession(a, source)
	if err == nil {
		s.vhosts, s.oldBroker = r.Vhosts, r.OldBroker
	}
	return s, err
}

// attemptOf returns an attempt through which a request connects to the two sides.
func (m *Service) attemptOf(user string) *link.Attempt {
	return &link.Attempt{ID: linkID, Owner: user, Config: &m.config.Links}
}

// Status returns the migration, or apitypes.ErrNotFound. The figures are live only on the broker that
// runs the link.
func (m *Service) Status(ctx context.Context) (apitypes.Migration, error) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	_ = m.config.CatchUp(ctx) // Without a leader, the last known state is the best answer.
	var r *record
	var node string
	m.config.Links.Metadata.View(func(s *topology.State) {
		if r = recordOf(s); r != nil && r.Step != apitypes.StepDone {
			node = s.Links().Assignments()[linkID].Broker
		}
	})
	if r == nil {
		return apitypes.Migration{}, errNoMigration
	}
	status := apitypes.Migration{
		OldBroker: r.OldBroker, Vhosts: r.Vhosts, SomeVhosts: len(r.Source.Vhosts) > 0, Ordered: r.Source.Ordered,
		QuietMillis: cmp.Or(r.Source.QuietMillis, defaultQuietMillis), Owner: r.stored.Owner, Node: node, Started: r.Started,
		Step: r.Step, StepSince: r.StepSince, Back: r.Back, DrainRequested: r.DrainRequested, Warnings: r.Remarks,
		Made: r.Made, LeftOut: r.LeftOut, MoreLeftOut: r.MoreLeftOut, ClientCount: unknownClients,
	}
	status.OldBroker.NodesDown = nil // The record has those of the start.
	if d := m.latest.Load(); d != nil && d.fence == r.fence && node == m.config.Links.Name {
		d.addLive(&status)
	}
	if !r.hasRights && r.Step != apitypes.StepDone {
		status.Problem = errNoRights.Error()
	}
	if r.Step == apitypes.StepFinish && status.Problem != "" && readNote(m.config.Links.Metadata, limitsNote) != "" {
		status.Warnings = append(status.Warnings, "the old broker may refuse new clients: a cancel lets them in again")
	}
	if !status.Live {
		status.Queues = storedQueues(m.config.Links.Metadata)
	}
	return status, nil
}

func storedQueues(metadata link.Metadata) []apitypes.MigrationQueue {
	queues := []apitypes.MigrationQueue{}
	for key, stored := range readCounts(metadata) {
		queues = append(queues, apitypes.MigrationQueue{Vhost: key.vhost, Name: key.name, MigrationCounts: stored})
	}
	sortQueues(queues)
	return queues
}

// addLive adds to a status what only the link's broker knows.
func (d *driver) addLive(status *apitypes.Migration) {
	d.live.Lock()
	w := d.live.workers
	status.Waiting, status.Problem = d.live.waiting, d.live.problem
	d.live.Unlock()
	if w == nil {
		return
	}
	queues, _ := w.figures()
	status.Live, status.Queues = true, append([]apitypes.MigrationQueue{}, queues...)
	status.Warnings = append(status.Warnings, d.warnings()...)
	if v := w.surveyed.Load(); v != nil && v.mode.back == status.Back {
		status.ClientCount, status.Clients = v.clientCount(), v.clients[:min(len(v.clients), maxClients)]
		status.OldBroker.NodesDown = v.nodesDown
	}
}
