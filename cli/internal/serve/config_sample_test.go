package serve

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

const sampleConfig = "../../../docs/mirrormq.yaml"

// commentedKey matches a commented-out setting in the sample.
var commentedKey = regexp.MustCompile(`(?m)^#([a-z-]+: )`)

func TestTheSampleConfigurationLoads(t *testing.T) {
	got, err := configOf(t, "--config", sampleConfig)
	if err != nil {
		t.Fatal(err)
	}
	want, err := configOf(t, "--data", "/var/lib/mirrormq")
	if err != nil {
		t.Fatal(err)
	}
	got.Logger, want.Logger = nil, nil
	if fmt.Sprintf("%+v", got) != fmt.Sprintf("%+v", want) {
		t.Errorf("the sample should change only the data directory, got %+v", got)
	}
}

func TestCheckAcceptsTheSampleConfiguration(t *testing.T) {
	t.Parallel()
	// The sample's addresses and directory may be in use on this machine.
	clitest.Run(t, "", "serve", "--check", "--config", sampleConfig, "--data", t.TempDir(), "--amqp", "127.0.0.1:0", "--http", "127.0.0.1:0").Want(t, exit.OK)
}

func TestTheSampleConfigurationHasEveryFlag(t *testing.T) {
	text, err := os.ReadFile(sampleConfig)
	if err != nil {
		t.Fatal(err)
	}
	path := writeConfig(t, commentedKey.ReplaceAllString(string(text), "$1"))
	check := func(c *cli.Context) error {
		defaults := map[string]string{}
		for _, name := range configKeys(c) {
			defaults[name] = fmt.Sprint(c.Value(name))
		}
		file, err := readConfig(c, path)
		if err != nil {
			return err
		}
		for name, standard := range defaults {
			_, there := file.lines[name]
			switch value := fmt.Sprint(c.Value(name)); {
			case !there:
				t.Errorf("the sample lacks %s", name)
			case name != "data" && standard != "" && standard != "0" && value != standard:
				t.Errorf("%s is %s in the sample, want the default %s", name, value, standard)
			}
		}
		return nil
	}
	if err := withFlags(t, nil, check); err != nil {
		t.Error(strings.ReplaceAll(err.Error(), path, sampleConfig))
	}
}
