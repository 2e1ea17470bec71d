package serve

import (
	"encoding/json"
	"maps"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/rabbitconf"
)

// parseShovels returns the JSON of each static shovel, by name. A shovel is a mapping, or a string with
// its JSON. The errors quote no value, which may be a secret.
func parseShovels(text string) (map[string]string, error) {
	const flag = rabbitconf.ShovelsFlag
	var values map[string]any
	if yaml.Unmarshal([]byte(text), &values) != nil {
		return nil, badFlag(flag, "--%s: want each name once, with the shovel's keys, such as %s", flag, mappingFlags[flag])
	}
	shovels := map[string]string{}
	for name, value := range values {
		if encoded, isText := value.(string); isText {
			shovels[name] = encoded
			continue
		}
		encoded, err := json.Marshal(value)
		if err != nil {
			return nil, badFlag(flag, "--%s: %s: write names that look like numbers 'in quotes'", flag, name)
		}
		shovels[name] = string(encoded)
	}
	return shovels, nil
}

// shovelOutlook returns the lines of --check about static shovels.
func shovelOutlook(o broker.Outlook) (lines [][2]string) {
	for _, name := range slices.Sorted(maps.Keys(o.Config.Shovels)) {
		state := "starts with the broker"
		if problem := o.ShovelProblems[name]; problem != "" {
			state = "stays stopped: " + problem
		}
		lines = append(lines, [2]string{"shovel", name + " " + state})
	}
	return lines
}
