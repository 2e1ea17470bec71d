package apicommands

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/argflags"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
)

// PolicyCommand returns the command "policy".
func PolicyCommand() *cli.Command {
	return &cli.Command{
		Name:  "policy",
		Usage: "manage policies: settings for many queues or exchanges",
		Subcommands: []*cli.Command{{
			Name: "list", Usage: "list policies and operator policies",
			Description: `The settings are shown as the flags of mirrormq policy set.`,
			Flags: api.Flags(
				&cli.StringFlag{Name: "vhost", Usage: "limit the list to `VHOST`"},
				&cli.BoolFlag{Name: "operator", Usage: "list only operator policies"},
			),
			Action: listAction(policyList),
		}, policySetCommand(), {
			Name: "delete", Usage: "delete a policy; its queues and exchanges stay", ArgsUsage: "NAME",
			Description: `Examples:
   mirrormq policy delete short-lived
   mirrormq policy delete cap --operator`,
			Flags: api.Flags(policyVhostFlag(), consent.YesFlag(), &cli.BoolFlag{Name: "operator", Usage: "delete an operator policy"}),
			Action: func(c *cli.Context) error {
				if p := namedPolicy(c, c.Args().First()); c.NArg() == 1 && p.checkNames() == nil {
					if err := consent.Before(c, http.MethodDelete, p.path(), nil); err != nil {
						return err
					}
				}
				return nameAction("a policy's name", policyDelete)(c)
			},
		}},
	}
}

func policyVhostFlag() cli.Flag {
	return &cli.StringFlag{Name: "vhost", Value: "/", Usage: "the policy's `VHOST`"}
}

// policy is a policy of the HTTP API. The definition stays JSON, so that no large number is rounded.
type policy struct {
	Vhost      string          `json:"vhost"`
	Name       string          `json:"name"`
	Pattern    string          `json:"pattern"`
	ApplyTo    string          `json:"apply-to"`
	Definition json.RawMessage `json:"definition"`
	Priority   int64           `json:"priority"`
	Operator   bool            `json:"operator,omitempty"` // The API has one list for each kind instead.
}

// namedPolicy returns the policy that the command line names.
func namedPolicy(c *cli.Context, name string) policy {
	return policy{Vhost: c.String("vhost"), Name: name, Operator: c.Bool("operator")}
}

func (p *policy) kind() argflags.Target {
	if p.Operator {
		return argflags.OperatorPolicy
	}
	return argflags.Policy
}

// path returns the API path of the policy. If Name, or Vhost and Name are empty, it is a list's path.
func (p *policy) path() string {
	path := "policies"
	if p.Operator {
		path = "operator-policies"
	}
	return strings.TrimRight(path+"/"+url.PathEscape(p.Vhost)+"/"+url.PathEscape(p.Name), "/")
}

// settings returns the definition as flags.
func (p *policy) settings() string {
	table, _ := argflags.ParseObject(string(p.Definition))
	return ui.ShellLine(argflags.PolicyWords(table))
}

func noSuchVhost(vhost string, err error) error {
	return exit.IfNotFound(err, cmp.Or(ui.BlanksAround(vhost), "see mirrormq vhost list"), "there is no vhost %q", vhost)
}

func policyList(ctx context.Context, c *cli.Context, a *api.Client) error {
	all := []policy{}
	for _, operator := range []bool{false, true} {
		if c.Bool("operator") && !operator {
			continue
		}
		var list []struct {
			policy
			FormerRules bool `json:"former_rules"`
		}
		path := (&policy{Vhost: c.String("vhost"), Operator: operator}).path()
		if err := a.Get(ctx, path+"?former_rules=true", &list); err != nil {
			if c.String("vhost") != "" {
				return noSuchVhost(c.String("vhost"), err)
			}
			return err
		}
		for _, p := range list {
			p.Operator = operator
			all = append(all, p.policy)
			if p.FormerRules {
				ui.Say(c, `note: the %s %q in vhost %q keeps the rules of release 0.3.0 until you change it, for example its priority: `+
					`see "Policies from earlier releases" under "Upgrading" in the manual`, p.kind(), p.Name, p.Vhost)
			}
		}
	}
	base.SortStable(all, func(a, b policy) int { return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Name, b.Name)) })
	header := []string{"VHOST", "NAME", "KIND", "PATTERN", "APPLY TO", "PRIORITY", "SETTINGS"}
	return printList(c, all, "no policies", header, func(p policy) []string {
		return []string{
			ui.PrintableName(p.Vhost), ui.PrintableName(p.Name), strings.Fields(string(p.kind()))[0],
			ui.ShellWord(p.Pattern), p.ApplyTo, strconv.FormatInt(p.Priority, 10), p.settings(),
		}
	})
}

// checkNames refuses an empty name or vhost, which often comes from an unset shell variable.
func (p *policy) checkNames() error {
	if p.Name == "" || p.Vhost == "" {
		return exit.Usagef("the name of the policy or of its vhost is empty")
	}
	return nil
}

func policyDelete(ctx context.Context, c *cli.Context, a *api.Client, name string) error {
	p := namedPolicy(c, name)
	if err := p.checkNames(); err != nil {
		return err
	}
	if err := a.Do(ctx, http.MethodDelete, p.path(), nil, nil); err != nil {
		hint := cmp.Or(ui.BlanksAround(name, p.Vhost), "see mirrormq policy list; --operator selects an operator policy")
		return exit.IfNotFound(err, hint, "there is no %s %q in vhost %q", p.kind(), name, p.Vhost)
	}
	return ui.Report(c, map[string]string{"name": name, "vhost": p.Vhost}, "%s %q was deleted", p.kind(), name)
}
