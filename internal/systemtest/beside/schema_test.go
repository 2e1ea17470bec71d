package beside

import (
	"regexp"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/model/rabbitkeys"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
)

func TestTheTableOfKeysHasRabbitMQsSchema(t *testing.T) {
	if !*onRabbitMQ {
		t.Skip("make suite NAME=rabbitmq runs it")
	}
	comment, mapping, variable := regexp.MustCompile(`(?m)^\s*%.*`), regexp.MustCompile(`\{\s*mapping\s*,\s*"([^"]+)"`), regexp.MustCompile(`\$\w+`)
	unlisted := map[string]bool{}
	for _, schema := range peer.Schemas(t, rabbitkeys.SchemaRelease) {
		for _, match := range mapping.FindAllStringSubmatch(comment.ReplaceAllString(schema, ""), -1) {
			unlisted[variable.ReplaceAllString(match[1], "*")] = true
		}
	}
	for _, row := range rabbitkeys.Rows() {
		for _, key := range row.Keys {
			if isInSchema := unlisted[key.Name]; isInSchema != (key.Release == "") {
				t.Errorf("%s is in the schema: %t, but the table gives it the release %q", key.Name, isInSchema, key.Release)
			}
			delete(unlisted, key.Name)
		}
	}
	for name := range unlisted {
		t.Errorf("the table lacks %s: give it a verdict in package rabbitkeys", name)
	}
}

func TestEachPluginOfRabbitMQIsBuiltInOrHasASubstitute(t *testing.T) {
	if !*onRabbitMQ {
		t.Skip("make suite NAME=rabbitmq runs it")
	}
	shipped, builtIn := peer.Plugins(t, rabbitkeys.SchemaRelease), protocolconf.Plugins(protocolconf.Listeners, true)
	if len(shipped) < 40 {
		t.Fatalf("found only the plugins %q, want at least 40", shipped)
	}
	for _, name := range shipped {
		if !slices.Contains(builtIn, name) && protocolconf.InsteadOfPlugin(name) == "" {
			t.Errorf("package protocolconf lacks the plugin %s", name)
		}
	}
}
