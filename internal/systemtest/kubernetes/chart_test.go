package kubernetes

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/template"

	"go.yaml.in/yaml/v3"

	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/systemtest/pods"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/reference"
)

const (
	root  = "../../../"
	chart = "packaging/chart"

	manifestHead = "# Three brokers that form a cluster. `make generate` writes this file from " + chart + ".\n" + `#
# Create the secret mirrormq first (docs/start/kubernetes.md). It holds the brokers' cluster-secret and the
# admin-password of the first user, admin.

`
)

// helmFunctions holds the functions of Helm that the chart uses. With them, the manifest needs only Go.
var helmFunctions = template.FuncMap{
	"fail":      func(why string) (string, error) { return "", errors.New(why) },
	"contains":  func(part, text string) bool { return strings.Contains(text, part) },
	"replace":   func(old, with, text string) string { return strings.ReplaceAll(text, old, with) },
	"quote":     func(value any) string { return strconv.Quote(fmt.Sprint(value)) },
	"sha256sum": func(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) },
	"set": func(dict map[any]any, key, value any) map[any]any {
		dict[key] = value
		return dict
	},
	"hasKey": hasKey,
	"list":   func(items ...any) []any { return items },
	"has":    func(item any, items []any) bool { return slices.Contains(items, item) },
	"dict": func(pairs ...any) map[any]any {
		dict := map[any]any{}
		for pair := range slices.Chunk(pairs, 2) {
			dict[pair[0]] = pair[1]
		}
		return dict
	},
	"nindent": func(n int, text string) string {
		return strings.ReplaceAll("\n"+text, "\n", "\n"+strings.Repeat(" ", n))
	},
	"toYaml": func(value any) (string, error) {
		var text strings.Builder
		encoder := yaml.NewEncoder(&text)
		encoder.SetIndent(2)
		err := errors.Join(encoder.Encode(value), encoder.Close())
		return strings.TrimSpace(text.String()), err
	},
}

// hasKey takes both a map of the values and one that dict has made.
func hasKey(dict any, key string) bool {
	return reflect.ValueOf(dict).MapIndex(reflect.ValueOf(key)).IsValid()
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	testsupport.Must(t, err)
	return string(text)
}

// render returns the chart's objects. The changes are YAML, and each replaces a whole top-level value.
func render(t *testing.T, release, changes string) (string, error) {
	t.Helper()
	return renderAs(t, release, changes, true)
}

// renderAs is like render. If isRoot is false, the chart is a subchart.
func renderAs(t *testing.T, release, changes string, isRoot bool) (string, error) {
	t.Helper()
	var values map[string]any
	testsupport.Must(t, yaml.Unmarshal([]byte(readFile(t, root+chart+"/values.yaml")), &values))
	testsupport.Must(t, yaml.Unmarshal([]byte(changes), &values))
	templates := template.New("mirrormq.yaml").Funcs(helmFunctions)
	include := func(name string, data any) (string, error) {
		var text strings.Builder
		err := templates.ExecuteTemplate(&text, name, data)
		return text.String(), err
	}
	templates.Funcs(template.FuncMap{"include": include})
	_, err := templates.ParseFiles(root+chart+"/templates/mirrormq.yaml", root+chart+"/templates/_names.tpl")
	testsupport.Must(t, err)
	_, err = templates.New("mirrormq.installed").Parse("") // Without Kubernetes, nothing is installed.
	testsupport.Must(t, err)
	return include("mirrormq.yaml", map[string]any{
		"Values": values, "Release": map[string]any{"Name": release}, "Chart": map[string]any{"Name": "mirrormq", "IsRoot": isRoot},
	})
}

func TestTheReferenceIsCurrent(t *testing.T) {
	text, err := render(t, "mirrormq", "image: mirrormq")
	testsupport.Must(t, err)
	reference.CheckFile(t, root+pods.Manifests, manifestHead+text)
}

func TestTheChartOpensEveryListener(t *testing.T) {
	for _, l := range protocolconf.Listeners {
		text, err := render(t, "mirrormq", "{image: mirrormq, tls: {secret: tls}, listeners: ["+l.Flag+"]}")
		testsupport.Must(t, err)
		for _, line := range []string{"--%s=:%d", "{name: %s, containerPort: %d}", "{name: %s, port: %d, targetPort: %[1]s}"} {
			if want := "  - " + fmt.Sprintf(line, l.Flag, l.Port); !strings.Contains(text, want+"\n") {
				t.Errorf("with the listener %s, want this line: %s", l.Flag, want)
			}
		}
	}
}

func TestTheChartsPodsFindTheirRoleAmongTwoSites(t *testing.T) {
	text, err := render(t, "east", "{image: mirrormq, standby: {join: 'west-0:6222', domain: svc.east.example}}")
	testsupport.Must(t, err)
	for _, want := range []string{
		"- --discover=$(POD_NAME).east-brokers.$(POD_NAMESPACE).svc.east.example:6222\n", "- --cluster-size=3\n",
		"- --standby\n", "- --join=west-0:6222\n", `{path: "/readyz?or=standby", port: http}`,
	} {
		testsupport.ExpectText(t, "the manifest", text, want)
	}
}

func TestTheChartRefusesWrongValues(t *testing.T) {
	for changes, want := range map[string]string{
		"{}":                              "image: name your image",
		"{image: mq, listeners: [mqqt]}":  "mqqt is unknown",
		"{image: mq, listeners: [amqps]}": "amqps needs tls.secret",
		"{image: mq, fullnameOverride: " + strings.Repeat("q", 53) + "}": "more than 52 characters",
	} {
		_, err := render(t, "mirrormq", changes)
		testsupport.ExpectText(t, "the error for "+changes, fmt.Sprint(err), want)
	}
}

func TestTwoReleasesShareNoName(t *testing.T) {
	text, err := render(t, "orders", "{image: mq, zones: true, config: {zone: a}}")
	testsupport.Must(t, err)
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		isPrivate := strings.HasPrefix(line, "#") || strings.Contains(line, "/mirrormq") || line == "- name: mirrormq"
		if strings.Contains(line, "mirrormq") && !isPrivate {
			t.Errorf("want the release's name in this line: %s", line)
		}
	}
}

func TestNamesAndSelectors(t *testing.T) {
	for _, c := range []struct {
		release, values string
		isRoot          bool
		name            string
	}{
		{"orders", "", true, "orders"},
		{"shop", "", false, "shop-mirrormq"},
		{"mirrormq-test", "", false, "mirrormq-test"},
		{"shop", "nameOverride: queue", true, "shop-queue"},
		{"shop", "fullnameOverride: queue", false, "queue"},
		{"shop", "fullnameOverride: shop", false, "shop"},
	} {
		text, err := renderAs(t, c.release, "image: mq\n"+c.values, c.isRoot)
		testsupport.Must(t, err)
		// Chart 0.1.0 had the first of these selectors, and Kubernetes can't change it.
		selector := fmt.Sprintf("{app.kubernetes.io/name: %q}", c.name)
		if c.name != c.release {
			selector = fmt.Sprintf("{app.kubernetes.io/name: %q, app.kubernetes.io/instance: %q}", c.name, c.release)
		}
		want := fmt.Sprintf("  selector:\n    matchLabels: %s\n  template:", selector)
		testsupport.ExpectText(t, fmt.Sprint("the objects for ", c), text, want)
		testsupport.ExpectText(t, fmt.Sprint("the objects for ", c), text, "kind: StatefulSet\nmetadata:\n  name: "+c.name+"\n")
	}
}

// schema holds the fields of a JSON schema that name values.
type schema struct{ Properties map[string]schema }

// paths lists the values that a schema names, as deep as the defaults go.
func (s schema) paths(prefix string, defaults map[string]any) (named, given []string) {
	for _, key := range slices.Sorted(maps.Keys(s.Properties)) {
		named = append(named, prefix+key)
		if inner, is := defaults[key].(map[string]any); is && len(inner) > 0 && key != "resources" {
			moreNamed, moreGiven := s.Properties[key].paths(prefix+key+".", inner)
			named, given = append(named, moreNamed...), append(given, moreGiven...)
		}
	}
	for key := range defaults {
		given = append(given, prefix+key)
	}
	return named, given
}

func TestTheSchemaAndTheDefaultsNameTheSameValues(t *testing.T) {
	var s schema
	testsupport.Must(t, yaml.Unmarshal([]byte(readFile(t, root+chart+"/values.schema.json")), &s))
	defaults := map[string]any{"global": nil, "enabled": nil} // A parent chart sets these.
	testsupport.Must(t, yaml.Unmarshal([]byte(readFile(t, root+chart+"/values.yaml")), &defaults))
	named, given := s.paths("", defaults)
	slices.Sort(named)
	slices.Sort(given)
	if !slices.Equal(named, given) {
		t.Errorf("the schema names\n%v\nwant the values of values.yaml:\n%v", named, given)
	}
}

// With --reuse-values, the values that chart 0.1.0 lacks are missing.
func TestMissingValuesHaveTheirDefaults(t *testing.T) {
	var values map[string]any
	testsupport.Must(t, yaml.Unmarshal([]byte(readFile(t, root+chart+"/values.yaml")), &values))
	changes := "image: mq\n"
	for key := range values {
		if !slices.Contains(strings.Fields("replicas image imagePullSecrets storage resources listeners tls zones monitor env"), key) {
			changes += key + ": null\n"
		}
	}
	want, err := render(t, "orders", "image: mq")
	testsupport.Must(t, err)
	got, err := render(t, "orders", changes)
	testsupport.Must(t, err)
	if got != want {
		t.Errorf("without the newer values, got\n%s\nwant\n%s", got, want)
	}
}

func TestEnvReplacesTheChartsVariables(t *testing.T) {
	for _, name := range []string{"ADMIN_USER", "ADMIN_PASSWORD", "CLUSTER_SECRET", "ZONE", "LOCAL_LOGIN"} {
		text, err := render(t, "orders", "{image: mq, zones: true, env: [{name: MIRRORMQ_"+name+", value: own}]}")
		testsupport.Must(t, err)
		if n := strings.Count(text, "name: MIRRORMQ_"+name+"\n"); n != 1 || !strings.Contains(text, "value: own") {
			t.Errorf("got MIRRORMQ_%s %d times, want it once, with the value of env", name, n)
		}
	}
}
