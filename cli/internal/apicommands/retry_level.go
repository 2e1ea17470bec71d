package apicommands

import (
	"net/url"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// limitedQueue is the part of the API's queue that has its length limits.
type limitedQueue struct {
	Name      string         `json:"name"`
	Arguments map[string]any `json:"arguments"`
	Policy    map[string]any `json:"effective_policy_definition"`
}

func (q *limitedQueue) hasLimit() bool {
	for _, key := range []string{"max-length", "max-length-bytes"} {
		if q.Arguments["x-"+key] != nil || q.Policy[key] != nil {
			return true
		}
	}
	return false
}

// checkTargetsAreSafe refuses to fill a limited queue while a broker of 0.7.0 may do the work, because such a broker
// lets the queue drop messages. The target is "" if it can be any queue of the vhost.
func checkTargetsAreSafe(c *cli.Context, target string) error {
	var overview apitypes.Overview
	err := api.GetPatiently(c, "overview", &overview)
	if err != nil || overview.FormatLevel >= topology.LimitRuleLevel {
		return err
	}
	var queues []limitedQueue
	if err := api.GetPatiently(c, "queues/"+url.PathEscape(c.String("vhost")), &queues); err != nil {
		return err
	}
	for _, q := range queues {
		if (target == "" || target == q.Name) && q.hasLimit() {
			return exit.Errorf(exit.Refused, "upgrade all brokers to 0.8.0 and run mirrormq upgrade finish, or lift the limit",
				"queue %q has a length limit, and a broker of an older release would let it drop messages", q.Name)
		}
	}
	return nil
}
