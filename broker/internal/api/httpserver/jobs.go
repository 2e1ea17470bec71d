package httpserver

import (
	"context"
	"io"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backups"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/tracing"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Jobs holds the parts of the broker that handlers call directly. The broker serves HTTP before it has
// created them, so handlers get them only from local.openJobs or local.servingJobs. Once created, they are
// never replaced, and may still be called while the broker stops.
type Jobs struct {
	Links        Links
	Migrations   Migrations
	Traces       *tracing.Service
	Backups      Backups
	MQTTSessions MQTTSessions
	Life         Life
	// Journal is metadata.Journal.Record. It may be nil.
	Journal func(context.Context, journal.Entry)
}

// Links is the part of links.Engine that the handlers use.
type Links interface {
	Planned() []apitypes.Link
	Statuses() []apitypes.Link
	Restart(ctx context.Context, id linkstate.LinkID, user string, isAdministrator bool) error
}

// Migrations is the part of migration.Service that the handlers use.
type Migrations interface {
	Look(ctx context.Context, user string, source apitypes.MigrationSource) (apitypes.MigrationReport, error)
	Start(ctx context.Context, user string, source apitypes.MigrationSource) error
	Status(ctx context.Context) (apitypes.Migration, error)
	Request(ctx context.Context, user, request string, force bool) error
	Cancel(ctx context.Context, user string) (gone bool, err error)
}

// Backups is the part of backups.Store that the handlers use.
type Backups interface {
	Backup(ctx context.Context, selected topology.Selection, w io.Writer) error
	BackupWithGaps(ctx context.Context, selected topology.Selection, w io.Writer) error
	Restore(ctx context.Context, from io.Reader, o backups.Options) (apitypes.Restored, error)
}

// MQTTSessions is the broker's side of the routes for MQTT. Packages mqttsteward and mqttserver document the methods.
type MQTTSessions interface {
	EndMQTTSession(ctx context.Context, vhost, client string) error
	EndMQTTSessions(ctx context.Context, vhost string, sessions []*mqttstate.Session) (ended []*mqttstate.Session, err error)
	MQTTConnected(holders []uint64, details bool) map[uint64]apitypes.MQTTConnected
	MQTTExchange() string
	MQTTLimits() mqttstate.Limits
	// CatchUpOnMQTT returns when this broker has applied all committed changes.
	CatchUpOnMQTT(ctx context.Context) error
}

// Life is the part of lifecycle.State that limits how long a call to a job may take.
type Life interface {
	Context() context.Context
	CallContext(context.Context) (context.Context, context.CancelFunc)
}

// openJobs returns the jobs, to read their status. It fails until the broker has created them.
func (s *local) openJobs() (Jobs, error) {
	if err := s.authenticator.Opened(); err != nil {
		return Jobs{}, err
	}
	return s.jobs(), nil
}

// servingJobs returns the jobs, to give them work. It also fails while the broker catches up or stops, and
// after a failure.
func (s *local) servingJobs() (Jobs, error) {
	if err := s.broker.Serving(); err != nil {
		return Jobs{}, err
	}
	return s.openJobs()
}
