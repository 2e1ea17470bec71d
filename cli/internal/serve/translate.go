package serve

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/rabbitconf"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
)

// TranslateCommand returns the command "translate".
func TranslateCommand() *cli.Command {
	return &cli.Command{
		Name:      "translate",
		Usage:     "convert a rabbitmq.conf to a configuration for mirrormq serve",
		ArgsUsage: "FILE|DIR",
		Description: `Prints YAML for mirrormq serve --config. Each line names the setting that it comes
from. Settings without a counterpart become comments that say why. Use - for
standard input. For users, queues and policies, use mirrormq definitions import.

Included files are read too, and so is the directory conf.d beside a rabbitmq.conf.
Given a directory, the command reads the same files and variables as mirrormq serve
--rabbitmq-config.

If leaving out a setting would weaken security, the command names that setting,
writes no YAML and ends with exit code 2. To accept the weaker security, pass
--allow-weaker.

Examples:
   mirrormq translate /etc/rabbitmq/rabbitmq.conf > mirrormq.yaml
   mirrormq serve --check --config mirrormq.yaml`,
		Flags:  []cli.Flag{&cli.BoolFlag{Name: "allow-weaker", Usage: "translate even if the result is less secure"}},
		Action: cmdline.WithArgument("a rabbitmq.conf, or - for standard input", translate),
	}
}

func translate(c *cli.Context, path string) error {
	translation, err := translationOf(c, path)
	if err != nil {
		return err
	}
	if err := tellLosses(c, translation.Left); err != nil {
		return err
	}
	config, err := translated(translation)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(ui.Escaping(c.App.Writer), config)
	return err
}

// translationOf translates a directory, a file or standard input.
func translationOf(c *cli.Context, path string) (none rabbitconf.Translation, _ error) {
	if files.IsDirectory(path) {
		return translateDirectory(path, nil)
	}
	file, err := files.OpenInput(c, path)
	if err != nil {
		return none, err
	}
	defer func() { _ = file.Close() }()
	text, err := files.Await(c.Context, func() ([]byte, error) { return savedtext.Read(file, maxConfig) })
	if err == nil {
		err = savedtext.Check(text)
	}
	var settings []rabbitconf.Setting
	if err == nil {
		settings, err = rabbitconf.Parse(path, string(text))
	}
	if err != nil {
		return none, exit.Usagef("%s: %w", path, err)
	}
	return rabbitconf.Translate(settings), nil
}

// tellLosses prints the important settings that were left out. It returns an error if leaving them
// out weakens security and --allow-weaker is not set.
func tellLosses(c *cli.Context, left []rabbitconf.Left) error {
	var risky int64
	for _, l := range left {
		if l.Loss != rabbitconf.Harmless {
			ui.Say(c, "%s", lossText(l))
		}
		if l.Loss == rabbitconf.Risky {
			risky++
		}
	}
	if risky > 0 && !c.Bool("allow-weaker") {
		return exit.Errorf(exit.Usage, "change these settings, or accept their loss with --allow-weaker", "leaving out %s would weaken security", ui.Plural(risky, "setting"))
	}
	return nil
}

func lossText(l rabbitconf.Left) string {
	if l.Loss == rabbitconf.Risky {
		l.Why = "LESS SECURE: " + l.Why
	}
	return ui.VisibleCell(l.Label() + ": " + l.Why)
}

// translated formats a translation as a configuration file.
func translated(t rabbitconf.Translation) (string, error) {
	var b strings.Builder
	for _, f := range t.Flags {
		value, err := yaml.Marshal(f.Value)
		if err != nil {
			return "", err
		}
		if strings.Contains(f.Value, "\n") { // Quote the value, or the trailing comment would become part of a YAML block scalar.
			value = fmt.Appendf(nil, "%q", f.Value)
		}
		from := f.Note
		if f.From.Place() != "" {
			from = strings.TrimSuffix(ui.VisibleCell(f.From.Label())+"; "+f.Note, "; ")
		}
		if mappingFlags[f.Name] != "" {
			settings, _ := parseMapping(f.Name, f.Value) // The translation has encoded them.
			value, _ = yaml.Marshal(settings)
			fmt.Fprintf(&b, "%s: # %s\n  %s\n", f.Name, from, strings.ReplaceAll(strings.TrimSpace(string(value)), "\n", "\n  "))
			continue
		}
		fmt.Fprintf(&b, "%s: %s # %s\n", f.Name, strings.TrimSpace(string(value)), from)
	}
	if len(t.Left) > 0 {
		b.WriteString("\n# Without a counterpart:\n")
	}
	for _, l := range t.Left {
		fmt.Fprintf(&b, "#   %s\n", lossText(l))
	}
	return b.String(), nil
}
