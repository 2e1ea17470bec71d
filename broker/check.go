package broker

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/certificates"
	"github.com/mirrormq/mirrormq/internal/machine"
	"github.com/mirrormq/mirrormq/log"
)

// Outlook is what a broker would do, as Check finds it.
type Outlook struct {
	// Config is what it would run with, defaults filled in.
	Config Config
	// HasData says that a broker has used the data directory, and InUse that one does now.
	HasData, InUse bool
	// DataBytes is the size of the log, and FreeDisk what may still be written to its file
	// system, -1 if that is unknown.
	DataBytes, FreeDisk int64
	// Copies is how many brokers have a copy of each queue, and Groups the number of queue
	// groups.
	Copies, Groups int
	// Backbone is where it would listen for other brokers, "" for a broker alone or with NATS.
	// Awaited says that the name there doesn't lead to this machine yet: the broker waits until it
	// does.
	Backbone string
	Awaited  bool
	// MaxConnections is how many AMQP connections can be open.
	MaxConnections int
	Certificates   []Certificate
	// LargestMessage is the largest body that it would accept, in bytes. That is less than
	// Config.MaxMessageSize if the machine has less than MemoryNeeded bytes.
	LargestMessage, MemoryNeeded int64
}

// Certificate is one that a broker shows, or an authority that it trusts.
type Certificate struct {
	File          string
	Start, Expiry time.Time
}

// Check says what Start would do with c, and joins all that it would refuse into one error. It
// changes nothing; each address to listen on is taken for an instant.
//
// Of the log it reads next to nothing: whether that is damaged, log.Verify tells. That a broker
// uses the data directory, and its addresses, is no error: c may be for its next start.
func Check(c Config) (Outlook, error) {
	c, err := c.withDefaults().withOpened()
	o := Outlook{Config: c, FreeDisk: -1}
	if err != nil {
		return o, err
	}
	if err := c.validate(); err != nil {
		return o, err
	}
	shares, err := shareFiles(openFileLimit(), max(len(c.Cluster)-1, 0), c.MemoryLimit, c.MaxConnections)
	o.MaxConnections = shares.connections
	o.LargestMessage, o.MemoryNeeded = c.largestMessage(machine.Memory()), c.memoryNeeded()
	return o, errors.Join(err, o.checkData(), o.checkAddresses(), o.checkCertificates())
}

func (o *Outlook) checkData() error {
	c := o.Config
	there, err := usableDirectory(c.Data)
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	if free, err := machine.FreeDisk(there); err == nil {
		o.FreeDisk = free
	}
	logger := slog.New(slog.DiscardHandler) // It would warn of what the outlook tells.
	if c.Cluster, err = c.peers(logger); err != nil {
		return err
	}
	o.Config.Cluster = c.Cluster
	found, err := log.Look(filepath.Join(c.Data, "log"))
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	o.HasData, o.InUse, o.DataBytes = found.Incarnation != 0, found.InUse, found.Bytes
	if len(c.Join) > 0 && len(c.Cluster) == 0 {
		return nil // The cluster says the rest.
	}
	layout, _, err := cluster.ReadLayout(c.Data, c.layout(), found.Incarnation, found.Group, logger)
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	o.Copies, o.Groups = layout.Copies(), max(layout.Groups(), c.Groups)
	if n, _ := strconv.Atoi(c.AckQuorum); n > o.Copies {
		return aboveCopies(n, o.Copies)
	}
	return nil
}

// usableDirectory looks whether the broker can use a directory, or make it. It returns what there
// is of its path.
func usableDirectory(path string) (string, error) {
	there, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	for {
		info, err := os.Stat(there)
		switch parent := filepath.Dir(there); {
		case errors.Is(err, fs.ErrNotExist) && parent != there:
			there = parent
			continue
		case err != nil:
			return "", err
		case !info.IsDir():
			return "", &fs.PathError{Op: "mkdir", Path: there, Err: syscall.ENOTDIR}
		}
		if err := machine.CanWrite(there); err != nil {
			return "", &fs.PathError{Op: "write", Path: there, Err: err}
		}
		return there, nil
	}
}

// checkAddresses takes the addresses, all at once: two may be the same.
func (o *Outlook) checkAddresses() error {
	c := o.Config
	o.Backbone = c.backboneAddress()
	var errs []error
	var tried []string
	for _, l := range []struct{ flag, address string }{
		{"amqp", c.AMQP}, {"amqps", c.AMQPS}, {"http", c.HTTP}, {"https", c.HTTPS}, {"backbone", o.Backbone},
	} {
		if l.address == "" || l.address == "-" {
			continue
		}
		taken, err := net.Listen("tcp", l.address)
		switch {
		case err == nil:
			defer taken.Close()
		case o.InUse && errors.Is(err, syscall.EADDRINUSE) && !slices.Contains(tried, l.address): // By that broker.
		case l.flag == "backbone" && backbone.Awaits(l.address, err):
			o.Awaited = true
		default:
			errs = append(errs, fmt.Errorf("%s: %w", l.flag, err))
		}
		tried = append(tried, l.address)
	}
	return errors.Join(errs...)
}

// backboneAddress is where the broker listens for others, "" if it doesn't.
func (c Config) backboneAddress() string {
	switch {
	case !c.clustered() || c.NATS != "":
		return ""
	case c.Backbone != "":
		return c.Backbone
	}
	return c.Cluster[c.Name]
}

// checkCertificates reads all certificate files, and looks whether the cluster's links are safe.
func (o *Outlook) checkCertificates() error {
	c := o.Config
	var errs []error
	open := func(config certificates.Config) *certificates.Source {
		config.Logger = slog.New(slog.DiscardHandler) // It would warn of what is told here.
		source, err := certificates.Open(config)
		if err != nil {
			errs = append(errs, err)
			return nil
		}
		for _, life := range source.Lives() {
			o.Certificates = append(o.Certificates, Certificate{life.File, life.Start, life.End})
		}
		return source
	}
	if c.TLSCert != "" {
		open(c.listenerCertificates())
	}
	if !c.clustered() {
		return errors.Join(errs...)
	}
	peers := c.Cluster
	if len(peers) == 0 {
		peers = map[string]string{c.Name: c.Backbone}
	}
	link := backbone.Config{Name: c.Name, Peers: peers, Listen: c.Backbone, Secret: c.ClusterSecret, NATS: c.NATS}
	if c.clusterTLS() {
		if link.TLS = open(c.clusterCertificates()); link.TLS == nil {
			return errors.Join(errs...)
		}
	}
	return errors.Join(append(errs, link.ValidateLinks())...)
}
