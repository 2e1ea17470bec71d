package broker

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/storage/damage"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/host/machine"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/log"
)

// Outlook is the result of Check. It describes how a broker would run.
type Outlook struct {
	// Config is the configuration with defaults filled in.
	Config Config
	// HasData is true if a broker has used the data directory. InUse is true if one is using it now.
	HasData, InUse bool
	// DataBytes is the size of the log. FreeDisk is the free space of the fullest file system in the data
	// directory, or -1 if unknown.
	DataBytes, FreeDisk int64
	// Copies is how many brokers have a replica of each queue. Groups is the number of queue groups.
	Copies, Groups int
	// Backbone is the address on which the broker would listen for other brokers. It is "" if the
	// broker is alone or uses NATS. Awaited is true if the host name in that address doesn't resolve
	// to this machine yet. In that case the broker would wait until the name resolves to it.
	Backbone string
	Awaited  bool
	// MaxConnections is how many AMQP connections can be open.
	MaxConnections int
	Certificates   []Certificate
	// TLS says in words what Config.TLSOptions mean for each listener. It is empty without such options.
	TLS []string
	// LargestMessage is the largest body that the broker would accept, in bytes. It is less than
	// Config.MaxMessageSize if the machine has less than MemoryNeeded bytes.
	LargestMessage, MemoryNeeded int64
	// ShovelProblems maps the name of each static shovel that would stay stopped to the reason.
	ShovelProblems map[string]string
}

// Certificate describes a certificate that a broker presents, or an authority that it trusts.
type Certificate struct {
	File          string
	Start, Expiry time.Time
}

// Check reports what Start would do with c, and joins all problems into one error. It changes
// nothing, but briefly binds each of the addresses that the broker would listen on.
//
// Check looks for damage only in the definitions; use log.Verify for the rest. Check reports no error if a
// running broker is using the data directory and the listen addresses, since c may be meant for that
// broker's next start.
func Check(c Config) (Outlook, error) {
	c, err := c.complete()
	o := Outlook{Config: c, FreeDisk: -1, ShovelProblems: c.shovelProblems()}
	if err != nil {
		return o, err
	}
	limits, err := c.socketLimits()
	o.MaxConnections = limits.Connections
	o.LargestMessage, o.MemoryNeeded = c.largestMessage(machine.Memory()), c.memoryNeeded()
	return o, errors.Join(err, o.checkData(), o.checkAddresses(), o.checkCertificates())
}

func (o *Outlook) checkData() error {
	c := o.Config
	there, err := usableDirectory(c.files(), c.Data)
	if err != nil {
		return setting.Errorf("data", "data directory: %w", err)
	}
	for _, folder := range append(c.dataDirectory().Folders(), there) {
		if free, err := c.files().FreeSpace(folder); err == nil && (o.FreeDisk < 0 || free < o.FreeDisk) {
			o.FreeDisk = free
		}
	}
	logger := slog.New(slog.DiscardHandler) // The warnings would only repeat what Outlook reports.
	if c.Cluster, err = c.peers(logger); err != nil {
		return err
	}
	o.Config.Cluster = c.Cluster
	found, err := log.Describe(c.logDirectory())
	if err != nil {
		return setting.Errorf("data", "data directory: %w", err)
	}
	if found.Incarnation == 0 && !datadir.IsNew(c.dataDirectory()) {
		return setting.Errorf("data", "data directory: %w", log.Missing(c.logDirectory()))
	}
	if err := damage.CheckVolumes(c.files(), c.Data); err != nil {
		return err
	}
	o.HasData, o.InUse, o.DataBytes = found.Incarnation != 0, found.InUse, found.Bytes
	if o.HasData && !o.InUse {
		if err := checkDefinitions(c); err != nil {
			return err
		}
	}
	if c.mustJoin() {
		return nil // The broker learns the numbers of replicas and groups when it joins.
	}
	layout, _, err := datadir.ReadLayout(c.dataDirectory(), c.layout(), found.Incarnation, found.Group, logger)
	if err != nil {
		return setting.Errorf("data", "data directory: %w", err)
	}
	o.Copies, o.Groups = layout.Replicas(), max(layout.Groups(), c.Groups)
	return c.validateReplicas(o.Copies)
}

// usableDirectory checks that the broker can use or create a directory. It returns the longest
// prefix of the path that exists.
func usableDirectory(system files.System, path string) (string, error) {
	there, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	for {
		info, err := system.Stat(there)
		switch parent := filepath.Dir(there); {
		case errors.Is(err, fs.ErrNotExist) && parent != there:
			there = parent
			continue
		case err != nil:
			return "", err
		case !info.IsDir():
			return "", &fs.PathError{Op: "mkdir", Path: there, Err: syscall.ENOTDIR}
		}
		if err := system.CanWrite(there); err != nil {
			return "", &fs.PathError{Op: "write", Path: there, Err: err}
		}
		return there, nil
	}
}

// checkAddresses binds all addresses at the same time, so that it detects duplicates.
func (o *Outlook) checkAddresses() error {
	c := o.Config
	if c.clustered() && c.NATS == "" {
		o.Backbone = cmp.Or(c.Backbone, c.Cluster[c.Name])
	}
	var errs []error
	all := o.addresses()
	for i, l := range all {
		earlier := slices.IndexFunc(all[:i], func(other flagAddress) bool { return protocolconf.Collide(other.address, l.address) })
		if earlier >= 0 {
			errs = append(errs, setting.Errorf(l.flag, "%s: listen tcp %s: bind: %w by %s; give each listener its own port",
				l.flag, l.address, syscall.EADDRINUSE, all[earlier].flag))
			continue
		}
		taken, err := c.network().Listen(l.address)
		switch {
		case err == nil:
			defer taken.Close()
		case o.InUse && errors.Is(err, syscall.EADDRINUSE): // The running broker holds the address.
		case l.flag == "prometheus": // The broker starts without it.
		case l.flag == "backbone" && backbone.Awaits(l.address, err):
			o.Awaited = true
		default:
			errs = append(errs, setting.Errorf(l.flag, "%s: %w", l.flag, err))
		}
	}
	return errors.Join(errs...)
}

// flagAddress is an address with the flag that sets it.
type flagAddress struct{ flag, address string }

// addresses returns the addresses that the broker would bind. Of two equal ones, the later gets the error.
func (o *Outlook) addresses() (all []flagAddress) {
	add := func(flag, list string) {
		for _, address := range protocolconf.Addresses(list) {
			all = append(all, flagAddress{flag, address})
		}
	}
	for _, l := range protocolconf.ListenersWhere(protocolconf.Listener.IsCore) {
		add(l.Flag, *l.AddressIn(&o.Config))
	}
	add("backbone", o.Backbone)
	for _, l := range protocolconf.ListenersWhere(protocolconf.Listener.IsBesideAMQP) {
		add(l.Flag, *l.AddressIn(&o.Config))
	}
	return all
}

// checkCertificates reads all certificate files, and checks that the cluster's links are secure.
func (o *Outlook) checkCertificates() error {
	c := o.Config
	c.Logger = slog.New(slog.DiscardHandler) // The warnings would only repeat what Outlook reports.
	sources, err := c.openCertificates(nil)
	for _, source := range sources.all() {
		for _, life := range source.Lives() {
			if found := (Certificate{life.File, life.Start, life.End}); !slices.Contains(o.Certificates, found) {
				o.Certificates = append(o.Certificates, found)
			}
		}
	}
	if len(c.TLSOptions) > 0 {
		o.TLS = c.listeners().DescribeTLS()
	}
	if !c.clustered() || (c.clusterTLS() && sources.cluster == nil) {
		return err
	}
	if c.mustJoin() {
		c.Cluster = map[string]string{c.Name: c.Backbone}
	}
	endpoint := c.backboneConfig(sources.cluster)
	return errors.Join(err, setting.AboutFlag("backbone", endpoint.ValidateLinks()))
}
