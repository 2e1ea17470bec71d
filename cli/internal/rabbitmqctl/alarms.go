package rabbitmqctl

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

var alarmCommands = []command{
	{"alarms", "", "lists the alarms in the cluster", 0, 0, 0, connected, listAlarms},
	{"check_alarms", "", "checks for alarms in the cluster", 0, 0, 0, connected, checkAlarms},
	{"check_local_alarms", "", "checks for alarms of the broker", 0, 0, 0, connected, checkLocalAlarms},
	{"set_vm_memory_high_watermark", "<fraction> | absolute <value>", "sets the memory use that blocks publishers, until the broker restarts", 1, 2, 0, connected, setWatermark},
	{"set_disk_free_limit", "<disk_limit> | mem_relative <fraction>", "sets the free disk space that blocks publishers, until the broker restarts", 1, 2, 0, connected, setDiskFreeLimit},
}

// alarm is an alarm as RabbitMQ lists it.
type alarm struct {
	Node     string `json:"node"`
	Resource string `json:"resource"`
}

func alarmsOf(nodes []apitypes.Node) []alarm {
	alarms := []alarm{}
	for _, n := range nodes {
		if n.MemoryAlarm {
			alarms = append(alarms, alarm{n.Name, "memory"})
		}
		if n.DiskAlarm {
			alarms = append(alarms, alarm{n.Name, "disk"})
		}
	}
	return alarms
}

func alarmTexts(alarms []alarm) (texts []string) {
	for _, a := range alarms {
		texts = append(texts, map[string]string{"memory": "Memory alarm", "disk": "Free disk space alarm"}[a.Resource]+" on node "+a.Node)
	}
	return texts
}

func checkLocalAlarms(ctx context.Context, x *ctl, _ []string) error {
	x.say("Asking node %s to report any local resource alarms ...", x.broker)
	nodes, err := x.nodes(ctx)
	if err != nil {
		return err
	}
	if alarms := alarmsOf(nodes[:1]); len(alarms) > 0 {
		return fail(exitUnavailable, "Node %s reported local alarms:\n\n%s", x.broker, strings.Join(alarmTexts(alarms), "\n"))
	}
	x.say("Node %s reported no local alarms", x.broker)
	return nil
}

func checkAlarms(ctx context.Context, x *ctl, _ []string) error {
	x.say("Asking node %s to report any known resource alarms ...", x.broker)
	nodes, err := x.nodes(ctx)
	if err != nil {
		return err
	}
	if alarms := alarmsOf(nodes); len(alarms) > 0 {
		return fail(exitUnavailable, "Alarms in the cluster:\n\n%s", strings.Join(alarmTexts(alarms), "\n"))
	}
	x.say("Node %s reported no alarms, local or clusterwide", x.broker)
	return nil
}

func listAlarms(ctx context.Context, x *ctl, _ []string) error {
	x.say("Asking node %s to report any known resource alarms ...", x.broker)
	nodes, err := x.nodes(ctx)
	if err != nil {
		return err
	}
	local, others := alarmTexts(alarmsOf(nodes[:1])), alarmTexts(alarmsOf(nodes[1:]))
	if local == nil && others == nil {
		return x.answer("Node "+x.broker+" reported no alarms, local or clusterwide", object{"result": "ok", "node": x.broker, "alarms": []alarm{}})
	}
	return x.answer(strings.Join(slices.Concat(local, others), "\n"), object{
		"result": "ok", "local": append([]string{}, local...), "global": append([]string{}, others...), "message": "Node " + x.broker + " reported alarms",
	})
}

func setWatermark(ctx context.Context, x *ctl, args []string) (err error) {
	var limit apitypes.Size
	amount := args[len(args)-1]
	switch {
	case len(args) == 1:
		limit.OfMemory, err = parseFraction(amount, 1)
	case args[0] == "absolute":
		limit.Bytes, err = bytesize.Parse(amount)
		amount += " bytes"
	default:
		return fail(exitUsage, "too many arguments.")
	}
	if err != nil {
		return badArgument("%v", err)
	}
	x.say("Setting memory threshold on %s to %s ...", x.broker, amount)
	return x.adjust(ctx, apitypes.Settings{MemoryLimit: &limit})
}

func setDiskFreeLimit(ctx context.Context, x *ctl, args []string) (err error) {
	var limit apitypes.Size
	amount := args[len(args)-1]
	switch {
	case len(args) == 1:
		limit.Bytes, err = bytesize.Parse(amount)
		amount += " bytes"
	case args[0] == "mem_relative":
		limit.OfMemory, err = parseFraction(amount, 1000)
		amount += " times the total RAM"
	default:
		return fail(exitUsage, "too many arguments.")
	}
	if err != nil {
		return badArgument("%v", err)
	}
	x.say("Setting disk free limit on %s to %s ...", x.broker, amount)
	return x.adjust(ctx, apitypes.Settings{DiskFreeLimit: &limit})
}

func parseFraction(text string, most float64) (float64, error) {
	if f, err := strconv.ParseFloat(text, 64); err == nil && f >= 0 && f <= most {
		return f, nil
	}
	return 0, fmt.Errorf("%s: want a number from 0 to %v", text, most)
}
