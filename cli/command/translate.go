package command

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/mirrormq/mirrormq/internal/rabbitconf"
	"github.com/mirrormq/mirrormq/internal/savedtext"
)

func translateCommand() *cli.Command {
	return &cli.Command{
		Name:      "translate",
		Usage:     "write a rabbitmq.conf as a configuration of mirrormq serve",
		ArgsUsage: "FILE",
		Description: `Standard output gets YAML for mirrormq serve --config: each line with the setting
that it comes from, and those without a counterpart as comments that say why. -
reads standard input. Users, queues and policies come by mirrormq definitions import.
Included files are read too, and so is the directory conf.d beside a rabbitmq.conf.

If leaving out a setting would weaken security, the command names it, writes no YAML
and ends with exit code 2. --allow-weaker confirms that you accept this.

Examples:
   mirrormq translate /etc/rabbitmq/rabbitmq.conf > mirrormq.yaml
   mirrormq serve --check --config mirrormq.yaml`,
		Flags: []cli.Flag{&cli.BoolFlag{Name: "allow-weaker", Usage: "translate even if the result is less secure"}},
		Action: func(c *cli.Context) error {
			args, err := positional(c, "a rabbitmq.conf, or - for standard input")
			if err != nil {
				return err
			}
			return translate(c, args[0])
		},
	}
}

func translate(c *cli.Context, path string) error {
	file, err := openBackup(c, path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	text, err := await(c.Context, func() ([]byte, error) { return savedtext.Read(file, maxConfig) })
	if err == nil {
		err = savedtext.Check(text)
	}
	var settings []rabbitconf.Setting
	if err == nil {
		settings, err = rabbitconf.Parse(path, string(text))
	}
	if err != nil {
		return usage("%s: %w", path, err)
	}
	translation := rabbitconf.Translate(settings)
	if err := tellLosses(c, translation.Left); err != nil {
		return err
	}
	config, err := translated(translation)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(escaping(c.App.Writer), config)
	return err
}

// tellLosses names the settings whose loss matters. It fails if one weakens security, unless that is confirmed.
func tellLosses(c *cli.Context, left []rabbitconf.Left) error {
	var risky int64
	for _, l := range left {
		if l.Loss != rabbitconf.Harmless {
			say(c, "%s", lossText(l))
		}
		if l.Loss == rabbitconf.Risky {
			risky++
		}
	}
	if risky > 0 && !c.Bool("allow-weaker") {
		return fail(exitUsage, "change these settings, or accept their loss with --allow-weaker", "leaving out %s would weaken security", plural(risky, "setting"))
	}
	return nil
}

func lossText(l rabbitconf.Left) string {
	if l.Loss == rabbitconf.Risky {
		l.Why = "LESS SECURE: " + l.Why
	}
	return visibleCell(fmt.Sprintf("%s, %s: %s", l.Place(), l.Key, l.Why))
}

// translated is a translation as a configuration file.
func translated(t rabbitconf.Translation) (string, error) {
	var b strings.Builder
	for _, f := range t.Flags {
		value, err := yaml.Marshal(f.Value)
		if err != nil {
			return "", err
		}
		if strings.Contains(f.Value, "\n") { // A block of lines would swallow the comment.
			value = fmt.Appendf(nil, "%q", f.Value)
		}
		from := f.Note
		if f.From.Line > 0 {
			from = strings.TrimSuffix(fmt.Sprintf("%s, %s; %s", visibleCell(f.From.Place()), f.From.Key, f.Note), "; ")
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
