package apicommands

import (
	"context"
	"fmt"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// fetchMQTT returns nil if MQTT is unused. It ignores errors, because RabbitMQ and older releases lack the route.
func fetchMQTT(ctx context.Context, a *api.Client) *apitypes.MQTTUsage {
	var usage apitypes.MQTTUsage
	if a.Get(ctx, "mqtt", &usage) != nil || len(usage.Limits) == 0 {
		return nil
	}
	return &usage
}

// describeMQTTLimits returns a line for each limit that is nearly reached. The usage may be nil.
func describeMQTTLimits(usage *apitypes.MQTTUsage) (lines []string) {
	if usage == nil {
		return nil
	}
	for _, l := range usage.Limits {
		if !l.IsNear() {
			continue
		}
		command := "mqtt-session top"
		if l.Name == "retained_messages" {
			command = "retained tree"
		}
		lines = append(lines, fmt.Sprintf("MQTT's %s use %d%% of their limit of %s: see mirrormq %s",
			limitName(l.Name), 100*l.Used/l.Limit, bytesize.Format(l.Limit), command))
	}
	return lines
}

func printMQTT(p *ui.Lines, s ui.Style, usage *apitypes.MQTTUsage) {
	if usage == nil {
		return
	}
	p.Line("")
	p.Line("MQTT         %s, %s", ui.Plural(usage.Sessions, "session"), ui.Plural(usage.Retained, "retained message"))
	for _, line := range describeMQTTLimits(usage) {
		p.Line("%s", s.Alarm(line))
	}
}

// limitName returns the manual's words for a limit of the API.
func limitName(name string) string {
	if name == "lasting_sessions" {
		return "persistent sessions"
	}
	return spaced(name)
}
