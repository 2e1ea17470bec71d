package definitions

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// planParameters plans the parameters. The importing user becomes the owner of each link that the
// import creates or changes. An unchanged link keeps its owner, or stays without one. The reason is
// that deployments repeat their imports, and a repeat must not start a link that nobody has reviewed.
func (p *plan) planParameters(d *File) error {
	there := objects.ByKey(p.now.Parameters().All())
	return each(p, d.Parameters, func(one parameters.Parameter, at Position) error {
		if one.Vhost != "" && !one.IsTracing() { // Tracing comes with its vhost.
			if err := p.inVhost(at); err != nil {
				return err
			}
		}
		if problem := parameters.Check(one); problem != "" {
			return errors.New(problem)
		}
		if one.Component == parameters.RecordComponent {
			p.skip(at, "a move of messages is not a definition")
			return nil
		}
		if one.Component == traces.Component {
			p.skip(at, "a trace is not a definition")
			return nil
		}
		if one.Component == parameters.MigrationComponent {
			p.skip(at, "a migration is not a definition")
			return nil
		}
		if one.IsLevelHold() {
			p.skip(at, "the hold of the format level is not a definition: use mirrormq upgrade hold")
			return nil
		}
		if problem := links.CheckNotHidden(one); problem != "" {
			p.skip(at, problem)
			return nil
		}
		if links.IsComponent(one.Component) {
			one.Owner = cmp.Or(p.options.By, users.Operator)
		}
		if old := there[one.Key()]; p.keep(sameJSON(old.Value, one.Value)) {
			if old.Owner == "" && one.Owner != "" {
				p.warnings = append(p.warnings, fmt.Sprintf("%s: the %s has no owner, and stays stopped until an administrator restarts it", at, one.Component))
			}
			return nil
		}
		there[one.Key()] = one // If the file has the same parameter twice, the last one wins.
		if why := whyIdle(one); why != "" {
			p.warnings = append(p.warnings, fmt.Sprintf("%s: a %s is stored, but does not run%s", at, one.Component, why))
		}
		p.rules.parameters = append(p.rules.parameters, one)
		return nil
	})
}

// whyIdle returns the reason why a parameter has no effect, as a suffix for the warning. It returns ""
// if no warning is due.
// An invalid link does not fail the import, because older releases stored and exported such links.
func whyIdle(one parameters.Parameter) string {
	switch problem := links.Check(one, true); { // Only administrators import.
	case one.Component == "":
		return ""
	case !links.IsComponent(one.Component):
		return ": MirrorMQ does not have this component"
	case problem != "":
		return ": " + problem
	}
	return ""
}

// sameJSON reports whether two texts hold the same value, whatever their escapes and order of keys.
func sameJSON(a, b string) bool {
	decode := func(text string) (value any, ok bool) {
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.UseNumber()
		err := decoder.Decode(&value)
		return value, err == nil
	}
	first, ok := decode(a)
	second, _ := decode(b)
	return ok && reflect.DeepEqual(first, second)
}
