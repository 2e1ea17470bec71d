package rabbitmqctl

import (
	"cmp"
	"context"
	"regexp"
	"strconv"

	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

const superStreamUsage = "<name> [--vhost <vhost>] [--partitions <partitions>] [--binding-keys|--routing-keys <keys>] " +
	"[--max-length-bytes <size>] [--max-age <duration>] [--stream-max-segment-size-bytes <size>] " +
	"[--leader-locator <locator>] [--initial-cluster-size <size>]"

func addSuperStream(ctx context.Context, x *ctl, args []string) error {
	partitions, numberErr := x.number("partitions", 3)
	arguments, err := x.partitionArguments()
	if err := cmp.Or(numberErr, err); err != nil {
		return err
	}
	body := object{"arguments": arguments}
	switch keys, hasKeys := x.options["binding-keys"]; {
	case hasKeys && x.has("partitions"):
		return fail(exitUsage, "Specify --partitions or --binding-keys, not both.")
	case partitions < 1:
		return fail(exitUsage, "The partition number must be greater than 0")
	case hasKeys:
		body["binding-keys"] = keys
	default:
		body["partitions"] = partitions
	}
	x.say("Adding a super stream...")
	if err := x.put(ctx, x.pathOf("stream/super-streams", args[0]), body); err != nil {
		return ifNotFound(err, exitFailed, "Virtual host '%s' does not exist", x.vhost())
	}
	return x.message("Super stream %s has been created", args[0])
}

// partitionArguments turns the options of add_super_stream into arguments.
func (x *ctl) partitionArguments() (object, error) {
	arguments := object{}
	for _, o := range []struct {
		option, argument, want string
		parse                  func(string) (any, bool)
	}{
		{"max-length-bytes", "max-length-bytes", "a size such as 20gb", parseSize},
		{"stream-max-segment-size-bytes", "stream-max-segment-size-bytes", "a size such as 500mb", parseSize},
		{"max-age", "max-age", "an ISO 8601 duration such as P7D or PT12H", parseISOAge},
		{"leader-locator", "queue-leader-locator", "client-local or balanced", func(text string) (any, bool) {
			return text, text == "client-local" || text == "balanced" || text == "random" || text == "least-leaders"
		}},
		{"initial-cluster-size", "initial-cluster-size", "a positive integer", func(text string) (any, bool) {
			n, err := parsePositive(text)
			return n, err == nil
		}},
	} {
		text, given := x.options[o.option]
		if !given {
			continue
		}
		value, ok := o.parse(text)
		if !ok {
			return nil, fail(exitUsage, "Invalid value for --%s: want %s", o.option, o.want)
		}
		arguments[o.argument] = value
	}
	return arguments, nil
}

func parseSize(text string) (any, bool) {
	n, err := bytesize.Parse(text)
	return n, err == nil
}

// parseISOAge turns a duration of ISO 8601 into a value of x-max-age.
func parseISOAge(text string) (any, bool) {
	const n, day = `(?:(\d{1,9})`, 24 * 3600
	parts := regexp.MustCompile(`^P` + n + `Y)?` + n + `M)?` + n + `D)?(?:T` + n + `H)?` + n + `M)?` + n + `S)?)?$`).FindStringSubmatch(text)
	if parts == nil {
		return nil, false
	}
	var seconds int64
	for i, unit := range []int64{365 * day, 30 * day, day, 3600, 60, 1} {
		count, _ := strconv.ParseInt(parts[i+1], 10, 64) // An absent part is 0.
		seconds += count * unit
	}
	return strconv.FormatInt(seconds, 10) + "s", seconds > 0
}

func deleteSuperStream(ctx context.Context, x *ctl, args []string) error {
	x.say("Deleting a super stream...")
	if err := x.remove(ctx, x.pathOf("stream/super-streams", args[0])); err != nil {
		return ifNotFound(err, exitFailed, "stream_not_found")
	}
	return x.message("Super stream %s has been deleted", args[0])
}
