// Package applications runs programs that are written with real frameworks on three brokers, while
// brokers are killed, paused, drained and partitioned. Every confirmed job must get done. `make suite
// NAME=applications` runs the tests, and docs/from-rabbitmq/frameworks.md reports them.
//
// The folders python, node and watermill hold the programs. Each takes its role as its argument, and
// the URLs to connect to, separated by commas, in the variable AMQP_URLS. A sender reads one job a line
// from its standard input. The programs print these lines, and the tests ignore all others:
//
//	ready          the program has started
//	confirmed JOB  sender: the broker has confirmed the job
//	failed JOB …   sender: the framework has returned an error, so the job may or may not get done
//	done JOB       worker: it has done the job
//	heard JOB      worker: it has received the job's broadcast, which is sent at most once
//
// The job "slow" lasts until the file "finish" exists in the worker's directory.
package applications
