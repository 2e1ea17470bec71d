package oldbroker

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/federation"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// RunningLinks returns the shovels, or the federation upstreams, that the old broker runs at present.
// The result is nil if the old broker does not tell. RabbitMQ needs a management plugin for each kind.
func (c *Client) RunningLinks(ctx context.Context, component string) (map[apitypes.QueueName]bool, error) {
	path, name, state := "shovels", "name", "state"
	if component == parameters.UpstreamComponent {
		path, name, state = "federation-links", "upstream", "status"
	}
	objects, err := c.list(ctx, path, "")
	if isFailure(err) {
		return nil, err
	} else if err != nil {
		return nil, nil
	}
	running := make(map[apitypes.QueueName]bool)
	for _, link := range objects {
		if isRunning(link.Get(state).Str) {
			running[apitypes.QueueName{Vhost: link.Get("vhost").Str, Name: link.Get(name).Str}] = true
		}
	}
	return running, nil
}

func isRunning(state string) bool {
	return slices.Contains([]string{"running", "flow", "blocked"}, strings.ToLower(state))
}

// Feed is a federation link of an exchange. Its JSON is a stored format.
type Feed struct {
	Vhost, Exchange  string
	Upstream, Source string // Source is the exchange at the upstream.
	Running          bool
}

// Queue returns the name of the queue that a cluster keeps for the feed in a vhost of the upstream.
func (f Feed) Queue(cluster, vhost string) string {
	return federation.UpstreamQueue(f.Source, vhost, topology.Site{Cluster: cluster, Vhost: f.Vhost}, f.Exchange)
}

// Feeds returns the feeds of the selected vhosts, as far as the old broker tells them.
func (c *Client) Feeds(ctx context.Context) (feeds []Feed, err error) {
	objects, err := c.list(ctx, "federation-links", "")
	if isFailure(err) {
		return nil, err
	}
	for _, link := range objects {
		f := Feed{Vhost: link.Get("vhost").Str, Exchange: link.Get("exchange").Str, Upstream: link.Get("upstream").Str}
		f.Source, f.Running = cmp.Or(link.Get("upstream_exchange").Str, f.Exchange), isRunning(link.Get("status").Str)
		if f.Exchange != "" && c.selects(f.Vhost) {
			feeds = append(feeds, f)
		}
	}
	return feeds, nil
}

func pathOf(p parameters.Parameter) string {
	return "parameters/" + escape(p.Component) + "/" + escape(p.Vhost) + "/" + escape(p.Name)
}

// HasParameter reports whether the old broker has a parameter with p's name.
func (c *Client) HasParameter(ctx context.Context, p parameters.Parameter) (bool, error) {
	_, err := c.get(ctx, pathOf(p), nil)
	if hasStatus(err, http.StatusNotFound) {
		return false, nil
	}
	return err == nil, err
}

// DeleteParameter deletes a parameter, unless it is gone already.
func (c *Client) DeleteParameter(ctx context.Context, p parameters.Parameter) error {
	if _, err := c.request(ctx, http.MethodDelete, pathOf(p), nil, nil); !hasStatus(err, http.StatusNotFound) {
		return err
	}
	return nil
}

// RestoreParameter stores a parameter, unless the old broker has one of that name. Its error omits the old
// broker's reason, which may quote a password.
func (c *Client) RestoreParameter(ctx context.Context, p parameters.Parameter) error {
	has, err := c.HasParameter(ctx, p)
	if !has && err == nil {
		if _, err = c.request(ctx, http.MethodPut, pathOf(p), nil, []byte(`{"value":`+p.Value+`}`)); hasStatus(err, http.StatusBadRequest) {
			return fmt.Errorf("the old broker refuses the %s '%s': see its log", p.Component, p.Name)
		}
	}
	return err
}

// CheckAlarms returns an error while an alarm blocks the old broker's publishers.
func (c *Client) CheckAlarms(ctx context.Context) error {
	if _, err := c.get(ctx, "health/checks/alarms", nil); isFailure(err) {
		return err
	}
	return nil
}
