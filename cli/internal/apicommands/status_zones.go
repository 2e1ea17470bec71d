package apicommands

import (
	"fmt"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// printZones prints the brokers of each zone, and the groups that a zone's loss would stop. It prints
// nothing for a cluster without zones.
func printZones(p *ui.Lines, s ui.Style, v *apitypes.Cluster) {
	brokers := make(map[string][]string)
	for _, b := range v.Brokers {
		brokers[b.Zone] = append(brokers[b.Zone], b.Name)
	}
	if len(brokers[""]) == len(v.Brokers) {
		return
	}
	var zones []string
	for zone, names := range base.InKeyOrder(brokers) {
		title := "NO ZONE"
		if zone != "" {
			title = ui.PrintableName(zone)
		}
		zones = append(zones, title+" ("+strings.Join(names, " ")+")")
	}
	p.Line("Zones        %s", strings.Join(zones, ", "))
	for _, risk := range v.ZoneRisks {
		p.Line("             %s", s.Alarm(describeZoneRisk(risk)))
	}
	if len(v.ZoneRisks) > 0 {
		p.Line("             %s", apitypes.ZoneAdvice)
	}
}

func describeZoneRisk(risk apitypes.ZoneRisk) string {
	var groups []string
	for _, g := range risk.Groups {
		name := fmt.Sprint(g)
		if g == 0 {
			name += " (the topology)"
		}
		groups = append(groups, name)
	}
	noun := "groups"
	if len(groups) == 1 {
		noun = "group"
	}
	return fmt.Sprintf("Losing zone %s would stop %s %s", ui.PrintableName(risk.Zone), noun, strings.Join(groups, ", "))
}
