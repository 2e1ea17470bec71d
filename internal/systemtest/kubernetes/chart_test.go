package kubernetes

import (
	"errors"
	"fmt"
	"os"
	"slices"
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
	"fail": func(why string) (string, error) { return "", errors.New(why) },
	"list": func(items ...any) []any { return items },
	"has":  func(item any, items []any) bool { return slices.Contains(items, item) },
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

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	testsupport.Must(t, err)
	return string(text)
}

// render returns the chart's objects. The changes are YAML, and each replaces a whole top-level value.
func render(t *testing.T, release, changes string) (string, error) {
	t.Helper()
	var values map[string]any
	testsupport.Must(t, yaml.Unmarshal([]byte(readFile(t, root+chart+"/values.yaml")), &values))
	testsupport.Must(t, yaml.Unmarshal([]byte(changes), &values))
	templates, err := template.New("mirrormq.yaml").Funcs(helmFunctions).ParseFiles(root + chart + "/templates/mirrormq.yaml")
	testsupport.Must(t, err)
	var text strings.Builder
	err = templates.Execute(&text, map[string]any{"Values": values, "Release": map[string]string{"Name": release}})
	return text.String(), err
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
		for _, line := range []string{"--%s=0.0.0.0:%d", "{name: %s, containerPort: %d}", "{name: %s, port: %d, targetPort: %[1]s}"} {
			if want := "  - " + fmt.Sprintf(line, l.Flag, l.Port); !strings.Contains(text, want+"\n") {
				t.Errorf("with the listener %s, want this line: %s", l.Flag, want)
			}
		}
	}
}

func TestTheChartRefusesWrongValues(t *testing.T) {
	for changes, want := range map[string]string{
		"{}":                              "image: name your image",
		"{image: mq, listeners: [mqqt]}":  "mqqt is unknown",
		"{image: mq, listeners: [amqps]}": "amqps needs tls.secret",
	} {
		_, err := render(t, "mirrormq", changes)
		testsupport.ExpectText(t, "the error for "+changes, fmt.Sprint(err), want)
	}
}

func TestTwoReleasesShareNoName(t *testing.T) {
	text, err := render(t, "orders", "{image: mq, zones: true}")
	testsupport.Must(t, err)
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		isPrivate := strings.HasPrefix(line, "#") || strings.Contains(line, "/var/lib/") || line == "- name: mirrormq"
		if strings.Contains(line, "mirrormq") && !isPrivate {
			t.Errorf("want the release's name in this line: %s", line)
		}
	}
}
