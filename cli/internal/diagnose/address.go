package diagnose

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// wrongScheme finds an address whose port speaks something else than its URL says.
func wrongScheme(ctx context.Context, brokers *brokerurl.List) *Cause {
	ctx, cancel := bounded(ctx)
	defer cancel()
	causes := make([]*Cause, len(brokers.Addresses))
	var asking sync.WaitGroup
	for i, a := range brokers.Addresses {
		asking.Go(func() {
			is, err := brokerurl.Identify(ctx, a)
			causes[i] = compare(a, is, err, brokers.Source)
		})
	}
	asking.Wait()
	for _, cause := range causes {
		if cause != nil {
			cause.replaces = cause.replaces && len(causes) == 1 // The other brokers' errors still matter.
			return cause
		}
	}
	return nil
}

// compare compares an address with the result of address.Identify.
func compare(said, is brokerurl.Address, err error, source string) *Cause {
	switch {
	case is.TLS && brokerurl.IsUnknownAuthority(err):
		if said.Protocol != "" {
			is.Protocol = said.Protocol
		}
		return &Cause{
			Text: said.HostPort() + " speaks TLS, with a certificate from an unknown CA", replaces: true,
			Hint: fmt.Sprintf("name the CA that signed it in %s: %s?cacertfile=PATH", source, is),
		}
	case is.TLS && err != nil && !said.TLS:
		return &Cause{Text: fmt.Sprintf("%s speaks TLS, and its handshake failed: %v", said.HostPort(), err), replaces: true,
			Hint: "write amqps:// or https:// in " + source + "; the parameters cacertfile, certfile and keyfile name certificates"}
	case err != nil, said.Protocol == "" && (is.TLS || !said.TLS), said.Protocol == is.Protocol && said.TLS == is.TLS:
		return nil
	}
	cause := &Cause{Text: fmt.Sprintf("%s speaks %s", said.HostPort(), is.Protocol.Name(is.TLS)), replaces: true}
	if said.Protocol != "" {
		cause.Text += fmt.Sprintf(", but %s says %s://", source, said.Protocol.Scheme(said.TLS))
	}
	cause.Hint = "write " + is.String()
	if said.TLS && !is.TLS {
		cause.Hint = fmt.Sprintf("name the broker's port for TLS; or write %s, which sends the password without TLS", is)
	}
	return cause
}

// missingVhost finds out whether an object is missing because its whole vhost is.
func missingVhost(c *cli.Context, brokers *brokerurl.List) *Cause {
	vhost := c.String("vhost")
	if _, many := c.Value("vhost").(cli.StringSlice); many || vhost == "" || vhost == "/" || c.Command.Name == "restore" { // A restore looks in its file.
		return nil
	}
	return ask(c.Context, brokers, func(ctx context.Context, a *api.Client) (*Cause, bool) {
		type named struct {
			Name string `json:"name"`
		}
		var vhosts []named
		if a.Get(ctx, "vhosts?columns=name", &vhosts) != nil {
			return nil, false
		}
		if slices.Contains(vhosts, named{vhost}) {
			return nil, true
		}
		cause := &Cause{
			Text: fmt.Sprintf("there is no vhost %q that user %q may see", vhost, a.User), replaces: true,
			Hint: "see mirrormq vhost list, or create it: " + ui.CommandLine("vhost add", "", []string{vhost}),
		}
		if strings.TrimSpace(vhost) != vhost {
			cause.Hint = ui.BlanksAround(vhost)
		}
		return cause, true
	})
}

// ask calls fn for the HTTP API of one broker after the other, until fn reports that one has answered.
func ask(ctx context.Context, brokers *brokerurl.List, fn func(context.Context, *api.Client) (_ *Cause, answered bool)) *Cause {
	finding, cancel := bounded(ctx)
	defer cancel()
	urls, _ := brokers.Find(finding, brokerurl.HTTP) // Without an API, the cause stays unknown.
	for _, at := range urls {
		a, err := api.New(at)
		if err != nil {
			continue
		}
		asking, cancel := bounded(ctx)
		cause, answered := fn(asking, a)
		cancel()
		a.Close()
		if answered {
			return cause
		}
	}
	return nil
}
