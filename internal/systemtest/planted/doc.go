// Package planted proves that our tests can fail. It plants one small bug at a time, and demands that a named
// test catches it. Go's flag -overlay gives the compiler changed copies of the files, so the source stays as it is.
// Most bugs share their test programs: see switched.go. So one bug that doesn't compile can fail many trials.
//
// Each bug must follow every change of its code, so only these get one:
//
//   - a fence: a check that refuses a former holder's write
//   - a check of rights that guards messages, secrets or a change. The names of these bugs begin with "rights".
//   - a real loss: a way in which our code has lost a confirmed message. The bug restores the old code.
//
// One bug serves for each check, and it names the cheapest test that catches it. To see any other test fail,
// try a bug from a folder of your own, with -bugs.
//
// Each file in the folder bugs describes one bug:
//
//	The first lines say what the bug breaks.
//
//	file:    queue/dead_letter.go
//	hold:    a dead letter
//	package: queue
//	test:    TestSomething/subtest
//	flags:   -seed=3
//	failure: a text that the test prints only when it fails for this bug
//	-- old --
//	whole lines, which the file must have exactly once
//	-- new --
//	the lines that replace them, or none
//
// The flags are optional, and go to the test's program. A test whose seeds repeat only roughly gets a range of seeds, and
// -failfast. The test must run the product in its own process, because the program mirrormq is built without the bug.
//
// A bug with the flags "-short" is one that `make test` must catch, so its package links no whole broker. These few
// break the basic promises: a confirm, an ack and an election.
//
// The hold is optional too. A bug that breaks a fence gives the first words of its row in the table "Holds and their
// fences" of docs/contributing/architecture.md. The gate demands a bug for each row.
//
// The test must pass without the bug, and fail with it. A bug that no longer applies or compiles fails the suite,
// and so does a test that is missing, is skipped, or only hangs. The gate checks just that each bug applies
// and that its test exists. After a change of the code, adapt the bug; delete it only with the promise that it breaks.
//
//	make suite NAME=planted                          # all bugs
//	make suite NAME=planted RUN='^mqtt|^links'       # the bugs whose names match
//	make suite NAME=planted ARGS='-bugs /some/folder'
//
// The flag -against tries the selected bugs on other tests than their own. It takes a package, a test, and
// flags. Without a test, all tests of the package run. Any failure then counts, unless -failure gives a text. The
// tests first run without the bug, and each run may take five minutes, or the time of -limit:
//
//	make suite NAME=planted RUN=^elect ARGS="-against 'broker TestSimulatedClustersKeepTheirPromises -failfast'"
//	make suite NAME=planted RUN=^moving ARGS="-against 'broker/internal/simulation TestWholeBrokersKeepTheirPromises -sim.seeds=5'"
package planted
