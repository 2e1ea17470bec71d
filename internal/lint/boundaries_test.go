package lint

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/importer"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// brokertest is the harness of the broker's tests. Only tests use its names.
const brokertest = "broker/internal/brokertest"

// This table lists, for each package of the broker, the packages that it may import. Think twice
// before you add a dependency.
var below = map[string][]string{
	"broker/internal/raftgroup":           {},
	"broker/internal/queueargs":           {},
	"broker/internal/overdue":             {},
	"broker/internal/address":             {},
	"broker/internal/alarms":              {},
	"broker/internal/listeners":           {"address"},
	"broker/internal/watchdog":            {"raftgroup"},
	"broker/internal/gateway":             {"raftgroup"},
	"broker/internal/deadletter":          {"gateway", "queueargs", "raftgroup"},
	"broker/internal/queuegroup":          {"deadletter", "gateway", "queueargs", "raftgroup"},
	"broker/internal/bodies":              {"gateway", "queuegroup", "raftgroup"},
	"broker/internal/snapshot":            {"raftgroup"},
	"broker/internal/cluster":             {"bodies", "gateway", "queuegroup", "raftgroup", "snapshot"},
	"broker/internal/metadata":            {"cluster", "gateway", "queueargs", "queuegroup", "raftgroup"},
	"broker/internal/lifecycle":           {"cluster", "gateway", "raftgroup"},
	"broker/internal/membership":          {"address", "cluster", "gateway", "lifecycle", "metadata", "queuegroup", "raftgroup"},
	"broker/internal/survivor":            {"cluster", "queueargs", "raftgroup"},
	"broker/internal/amqpserver":          {"gateway", "overdue", "queueargs", "raftgroup"},
	"broker/internal/relocation":          {"gateway", "queueargs", "raftgroup"},
	"broker/internal/backups":             {"bodies", "cluster", "gateway", "metadata", "queueargs", "queuegroup", "raftgroup"},
	"broker/internal/messages":            {"bodies", "cluster", "gateway", "metadata", "queueargs", "queuegroup", "raftgroup"},
	"broker/internal/definitions":         {"lifecycle", "links", "metadata", "queueargs", "raftgroup"},
	"broker/internal/management":          {"alarms", "amqpserver", "backups", "cluster", "definitions", "gateway", "lifecycle", "links", "listeners", "membership", "messages", "metadata", "migration", "queueargs", "queuegroup", "raftgroup"},
	"broker/internal/migration/answers":   {"links"},
	"broker/internal/migration/copier":    {"definitions", "links", "metadata", "raftgroup"},
	"broker/internal/migration/oldbroker": {"links"},
	"broker/internal/metrics":             {},
	"broker/internal/links":               {},
	"broker/internal/migration/bridge":    {"links"},
	"broker/internal/migration":           {"links", "migration/answers", "migration/bridge", "migration/copier", "migration/oldbroker"},
	"broker/internal/admin":               {"backups", "definitions", "links", "messages", "metrics"}, // Only package broker imports the HTTP server.
}

func TestBrokerPackagesUseOnlyAllowedImports(t *testing.T) {
	const inside = "broker/internal/"
	for _, s := range sources(t) {
		if s.test || s.room == brokertest || !within(s.room, "broker/internal") {
			continue
		}
		allowed, listed := below[s.room]
		if !listed {
			t.Errorf("%s: add %s and its allowed imports to the table in boundaries_test.go", s.path, s.room)
		}
		for _, imported := range importNames(s) {
			if name, ok := strings.CutPrefix(imported, module+"/"+inside); ok && !slices.Contains(allowed, name) {
				t.Errorf("%s: %s imports %s, which is not an allowed dependency", s.path, s.room, inside+name)
			}
		}
	}
}

// This list names plain data structs, such as messages and results. Other packages may use the
// fields of these structs and of every Config struct. All other structs may be used only through
// their methods.
var values = []string{
	"alarms.Resources", "answers.Exchange", "backups.Options", "bridge.Counts", "bridge.Side", "bridge.Status", "cluster.PeerInfo", "deadletter.Job", "deadletter.Message", "definitions.Options",
	"definitions.Defined", "definitions.File", "definitions.Limits", "definitions.Position", "definitions.User", "definitions.Vhost",
	"gateway.Applied", "gateway.BacklogPart", "gateway.BacklogSize", "gateway.CopyRequest", "gateway.GetReply", "gateway.Message", "gateway.OwnershipKey", "gateway.QueueCounts",
	"gateway.QueueTraffic", "gateway.Receiver", "gateway.Result", "gateway.Settlement", "gateway.Submission",
	"copier.Export", "copier.Handover", "copier.Link", "copier.Result",
	"links.Attempt", "links.End", "links.Outgoing", "links.Pump", "links.Spec",
	"links.NewMove", "management.Components", "messages.Message", "messages.Move", "messages.Moved", "messages.Part", "messages.Selection", "queueargs.Defaults", "queueargs.PublishOptions", "queueargs.Restored",
	"oldbroker.Connection", "oldbroker.Consumer", "oldbroker.Exchange", "oldbroker.Feed", "oldbroker.Preview", "oldbroker.Queue",
	"queuegroup.Counters", "queuegroup.LogBodies", "queuegroup.MemoryBodies",
	"raftgroup.CheckpointInfo", "raftgroup.Outcome", "raftgroup.Raft",
	"raftgroup.Storage", "raftgroup.Submission",
}

// crossings is the file that lists the exceptions to TestBrokerPackagesHideTheirInternals. A line
// begins with "field" for a field that another package's production code uses, and with "tests" for
// a name that is exported only for tests. Tests that run whole brokers need the latter names, in order
// to drive loops and inspect internal state. The list may only shrink.
const crossings = "crossings.txt"

func TestBrokerPackagesHideTheirInternals(t *testing.T) {
	listed := map[string]bool{}
	text, err := os.ReadFile(crossings)
	testsupport.Must(t, err)
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			listed[line] = true
		}
	}
	found := map[string]bool{}
	for name, use := range usesOfTheBroker(t) {
		if strings.HasPrefix(name, "survivor.") {
			continue // Package broker exports these types under aliases.
		}
		isValue := slices.Contains(values, use.field) || strings.HasSuffix(use.field, "Config")
		if use.production != "" && use.field != "" && !isValue {
			found["field "+name] = true
			if !listed["field "+name] {
				t.Errorf("%s: %s is a field of a struct in another package: add a method to %s and use that instead", use.production, name, use.field)
			}
		}
		if use.production == "" {
			found["tests "+name] = true
			if !listed["tests "+name] {
				t.Errorf("%s: %s is exported, and only tests use it", use.test, name)
			}
		}
	}
	for line := range listed {
		if !found[line] {
			t.Errorf("%s: %q no longer applies: remove it", crossings, line)
		}
	}
}

// outsideUse records where other packages use a name.
type outsideUse struct {
	production, test string // the position of one use, or "" if there is none
	field            string // if the name is a field: its struct type, as "package.Type"
}

// usesOfTheBroker returns the names in broker/internal that other packages use, keyed by
// "package.Name" or "package.Type.Name".
func usesOfTheBroker(t *testing.T) map[string]*outsideUse {
	t.Helper()
	find := exportData(t)
	uses := map[string]*outsideUse{}
	rooms := map[string][]source{}
	for _, s := range sources(t) {
		if name := s.file.Name.Name; name == "broker_test" {
			rooms[name] = append(rooms[name], s)
		} else if within(s.room, "broker") && !strings.HasSuffix(name, "_test") {
			rooms[s.room] = append(rooms[s.room], s)
		}
	}
	imports := testImporter{importer.ForCompiler(fileset, "gc", find), map[string]*types.Package{}}
	for _, room := range slices.Sorted(maps.Keys(rooms)) { // Sorting puts broker first, and brokertest before its importers.
		files := rooms[room]
		config := types.Config{Importer: imports, Error: func(error) {}}
		info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
		var parsed []*ast.File
		for _, s := range files {
			parsed = append(parsed, s.file)
		}
		checked, _ := config.Check(module+"/"+room, fileset, parsed, info)
		if room == "broker" || room == brokertest {
			imports.checked[checked.Path()] = checked
		}
		owners := map[*types.Package]map[types.Object]string{}
		for _, s := range files {
			ast.Inspect(s.file, func(node ast.Node) bool {
				id, ok := node.(*ast.Ident)
				if !ok || info.Uses[id] == nil {
					return true
				}
				o := info.Uses[id]
				if o.Pkg() == nil || o.Pkg() == checked || o.Pkg().Path() == module+"/"+brokertest || !strings.HasPrefix(o.Pkg().Path(), module+"/broker/internal/") {
					return true
				}
				if owners[o.Pkg()] == nil {
					owners[o.Pkg()] = membersOf(o.Pkg())
				}
				note(uses, o, owners[o.Pkg()][o], s, id)
				return true
			})
		}
	}
	return uses
}

// testImporter prefers packages that were type-checked with their test files, so that the names in
// export_test.go resolve.
type testImporter struct {
	types.Importer
	checked map[string]*types.Package
}

func (i testImporter) Import(path string) (*types.Package, error) {
	if p := i.checked[path]; p != nil {
		return p, nil
	}
	return i.Importer.Import(path)
}

func note(uses map[string]*outsideUse, o types.Object, owner string, s source, id *ast.Ident) {
	key := o.Pkg().Name() + "."
	if owner != "" {
		key += owner + "."
	} else if o.Parent() != o.Pkg().Scope() {
		return // a parameter, or a member of an unnamed type
	}
	if slices.Contains([]string{"admin", "metrics"}, o.Pkg().Name()) && types.IsInterface(o.Pkg().Scope().Lookup(cmp.Or(owner, o.Name())).Type()) {
		return // These packages define the interfaces for their own use; package management only implements them.
	}
	use := uses[key+o.Name()]
	if use == nil {
		use = &outsideUse{}
		uses[key+o.Name()] = use
	}
	if v, ok := o.(*types.Var); ok && v.IsField() {
		use.field = o.Pkg().Name() + "." + owner
	}
	if place := s.position(id); s.test {
		use.test = place
	} else {
		use.production = place
	}
}

// membersOf maps each field and method of a package to the name of the type that it belongs to.
func membersOf(p *types.Package) map[types.Object]string {
	owners := map[types.Object]string{}
	for _, name := range p.Scope().Names() {
		named, ok := p.Scope().Lookup(name).Type().(*types.Named)
		if !ok || named.Obj().Name() != name {
			continue
		}
		for m := range named.Methods() {
			owners[m] = name
		}
		switch of := named.Underlying().(type) {
		case *types.Struct:
			for f := range of.Fields() {
				owners[f] = name
			}
		case *types.Interface:
			for m := range of.Methods() {
				owners[m] = name
			}
		}
	}
	return owners
}

// exportData looks up the compiler's export data for each package that the module imports.
func exportData(t *testing.T) importer.Lookup {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}", "./...")
	list.Dir = root
	out, err := list.Output()
	testsupport.Must(t, err)
	files := map[string]string{}
	for line := range strings.Lines(string(out)) {
		if path, file, ok := strings.Cut(strings.TrimSpace(line), " "); ok && !strings.Contains(file, " ") {
			files[path] = file
		}
	}
	return func(path string) (io.ReadCloser, error) {
		if files[path] == "" {
			return nil, fmt.Errorf("no export data of %s", path)
		}
		return os.Open(files[path])
	}
}
