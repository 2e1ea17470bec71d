package serve

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/rabbitconf"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/host/network"
	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// checkServing prints what a broker would do with the given configuration, or returns all errors
// that would prevent the broker from starting.
func checkServing(c *cli.Context, config broker.Config, left []rabbitconf.Left) error {
	o, err := broker.Check(config)
	if address := c.String("pprof"); address != "" && address != "-" {
		l, listenError := network.Real{}.Listen(address)
		switch {
		case listenError == nil:
			err = errors.Join(err, l.Close())
		case !o.InUse || !errors.Is(listenError, syscall.EADDRINUSE):
			err = errors.Join(err, setting.Errorf("pprof", "pprof: %w", listenError))
		}
	}
	if err != nil {
		return startError(err)
	}
	lines := outlook(o, time.Now())
	for _, line := range o.TLS {
		lines = append(lines, [2]string{"tls", line})
	}
	lines = append(lines, shovelOutlook(o)...)
	for given, meant := range misspeltVariables(c) {
		lines = append(lines, [2]string{"variable", given + " means nothing; did you mean " + meant + "?"})
	}
	if config.RemoteGuest {
		lines = append(lines, [2]string{"guest", "can log in from other hosts"})
	} else if config.NearbyGuest {
		lines = append(lines, [2]string{"guest", "can log in from other hosts of this machine's private networks"})
	}
	if len(config.Logins) > 0 {
		logins, _ := loginconf.Parse(config.Logins)
		lines = append(lines, [2]string{"logins", fmt.Sprintf("by %s; backends in order: %v", strings.Join(logins.Mechanisms, ", "), strings.Trim(fmt.Sprint(logins.Chain), "[]"))})
		for _, note := range logins.Notes {
			lines = append(lines, [2]string{"logins", note.Key + ": " + note.Why})
		}
	}
	if len(config.Protocols) > 0 { // A value may be a password.
		lines = append(lines, [2]string{"protocols", "sets " + strings.Join(slices.Sorted(maps.Keys(config.Protocols)), ", ")})
	}
	for _, l := range left {
		lines = append(lines, [2]string{"rabbitmq", lossText(l)})
	}
	var text strings.Builder
	columns := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	for _, line := range lines {
		_, _ = fmt.Fprintf(columns, "%s\t%s\n", line[0], line[1])
	}
	_ = columns.Flush() // A strings.Builder never fails.
	_, err = fmt.Fprint(ui.Escaping(c.App.Writer), text.String())
	return err
}

// outlook returns the lines that --check prints, as pairs of subject and text.
func outlook(o broker.Outlook, now time.Time) (lines [][2]string) {
	c := o.Config
	add := func(subject, format string, args ...any) {
		lines = append(lines, [2]string{subject, fmt.Sprintf(format, args...)})
	}
	cluster := "alone"
	if len(c.Cluster) == 0 && len(c.Join) > 0 {
		cluster = "which joins the cluster at " + strings.Join(c.Join, ", ")
	} else if len(c.Cluster) > 0 {
		cluster = "in a cluster of " + strings.Join(slices.Sorted(maps.Keys(c.Cluster)), ", ")
	}
	add("broker", "%s, %s", c.Name, cluster)
	switch {
	case o.InUse:
		add("data", "%s: %s, which a running broker uses; this configuration takes effect at its next start", c.Data, bytesize.Format(o.DataBytes))
	case o.HasData:
		add("data", "%s: %s from earlier", c.Data, bytesize.Format(o.DataBytes))
	default:
		add("data", "%s: new", c.Data)
	}
	if o.FreeDisk >= 0 {
		wait := ""
		if o.FreeDisk < c.DiskFreeLimit {
			wait = ", so publishers would be blocked now"
		}
		add("disk", "%s free; publishers are blocked below %s%s", bytesize.Format(o.FreeDisk), bytesize.Format(c.DiskFreeLimit), wait)
	}
	add("memory", "publishers are blocked above %s", bytesize.Format(c.MemoryLimit))
	largest, needed := bytesize.Format(o.LargestMessage), bytesize.Format(o.MemoryNeeded)
	if o.LargestMessage < c.MaxMessageSize {
		add("messages", "up to %s only: --max-message-size %s needs %s of memory", largest, bytesize.Format(c.MaxMessageSize), needed)
	} else {
		add("messages", "up to %s, which needs %s of memory", largest, needed)
	}
	backbone := o.Backbone
	if o.Awaited {
		backbone += " doesn't point to this machine yet: the broker waits until it does"
	}
	addAddress := func(flag, address string) {
		if address != "" && address != "-" {
			add(flag, "%s", address)
		}
	}
	for _, l := range protocolconf.ListenersWhere(protocolconf.Listener.IsCore) {
		addAddress(l.Flag, *l.AddressIn(&c))
	}
	addAddress("path prefix", c.HTTPPathPrefix)
	addAddress("backbone", backbone)
	for _, l := range protocolListeners {
		addAddress(l.Flag, *l.AddressIn(&c))
	}
	add("connections", "up to %s", ui.Thousands(o.MaxConnections))
	if o.Copies == 0 {
		add("queues", "copies and groups as set in the cluster; ack quorum %s, fsync %s", c.AckQuorum, c.Fsync)
	} else {
		add("queues", "each on %s, in %s; ack quorum %s, fsync %s", ui.Plural(o.Copies, "broker"), ui.Plural(o.Groups, "group"), c.AckQuorum, c.Fsync)
	}
	for _, certificate := range o.Certificates {
		valid := "valid until"
		switch {
		case now.After(certificate.Expiry):
			valid = "others refuse it: it expired on"
		case now.Before(certificate.Start):
			valid = "others refuse it as not yet valid: is the clock right? It is valid until"
		}
		add("certificate", "%s: %s %s", certificate.File, valid, certificate.Expiry.UTC().Format(time.DateOnly))
	}
	return lines
}
