package bench

import (
	"context"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/report"
)

// measureVersions plays the scenario over AMQP 0-9-1, and on new queues over AMQP 1.0.
func (r *run) measureVersions(ctx context.Context, target Target) (report.Report, error) {
	result := report.Report{Broker: target.Name, Scenario: r.Name, Written: -1, Fsyncs: -1, Allocations: -1}
	var rates [2]float64
	for i, by := range []driver.Driver{driver.Lean{}, driver.AMQP10{}} {
		scenario := r.Scenario
		scenario.Driver, scenario.AMQP10 = by, false
		played, err := Run(ctx, target, scenario)
		if err != nil && len(played.Problems) == 0 {
			return result, err
		}
		rates[i], result.Total, result.PeakRSS = played.Rate(), result.Total+played.Total, played.PeakRSS
		result.Problems = append(result.Problems, played.Problems...)
		key, name := []string{"amqp091", "amqp10"}[i], []string{"0-9-1", "1.0"}[i]
		cost := costOf(rates[i]*played.Measured.Seconds(), played.Measured, played.BrokerCPU)
		result.Patterns = append(result.Patterns,
			report.Pattern{Key: key + "_rate", Name: name + ": msgs/s", Rate: cost.rate},
			report.Pattern{Key: key + "_cpu_ns", Name: "broker CPU ns/msg", Rate: cost.cpu})
	}
	share := report.Pattern{Key: "amqp10_percent", Name: "1.0 in % of 0-9-1", Rate: -1}
	if rates[0] > 0 {
		share.Rate = 100 * rates[1] / rates[0]
	}
	result.Patterns = append(result.Patterns, share)
	return result, fault(result)
}
