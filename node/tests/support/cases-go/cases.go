// Package cases runs the cases of a test program. A failing case does not stop the ones after it.
//
// CONCLAVE_CASE=name runs only that case and the prerequisites that it declares.
package cases

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"time"
)

// Case is a named check.
type Case struct {
	name  string
	run   func() error
	needs []string
}

// New returns a case. needs has the names of the earlier cases whose state it uses.
func New(name string, run func() error, needs ...string) Case {
	return Case{name, run, needs}
}

// Run runs the cases in order. Its error lists those that failed.
func Run(all []Case) error {
	chosen, err := choose(all, os.Getenv("CONCLAVE_CASE"))
	if err != nil {
		return err
	}
	var failed []string
	for _, one := range chosen {
		if !one.passes(failed) {
			failed = append(failed, one.name)
		}
	}
	if len(failed) == 0 {
		return nil
	}
	return fmt.Errorf("%d of %d cases failed:\n  %s\nTo run one case, repeat the test with CONCLAVE_CASE=%q",
		len(failed), len(chosen), strings.Join(failed, "\n  "), failed[0])
}

func choose(all []Case, name string) ([]Case, error) {
	if len(all) == 0 {
		return nil, errors.New("the program has no cases")
	}
	var names []string
	for _, one := range all {
		if slices.Contains(names, one.name) {
			return nil, fmt.Errorf("two cases are named %q", one.name)
		}
		for _, need := range one.needs {
			if !slices.Contains(names, need) {
				return nil, fmt.Errorf("%q needs %q, which is not an earlier case", one.name, need)
			}
		}
		names = append(names, one.name)
	}
	if name == "" {
		return all, nil
	}
	if !slices.Contains(names, name) {
		return nil, fmt.Errorf("unknown case %q in CONCLAVE_CASE; the cases are:\n  %s", name, strings.Join(names, "\n  "))
	}
	wanted := []string{name}
	for _, one := range slices.Backward(all) {
		if slices.Contains(wanted, one.name) {
			wanted = append(wanted, one.needs...)
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(one Case) bool { return !slices.Contains(wanted, one.name) }), nil
}

func (c Case) passes(failed []string) bool {
	for _, need := range c.needs {
		if slices.Contains(failed, need) {
			fmt.Printf("%s: FAILED, not run because its prerequisite %q failed\n", c.name, need)
			return false
		}
	}
	start := time.Now()
	if err := c.runRecovering(); err != nil {
		fmt.Printf("%s: FAILED\n%v\n", c.name, err)
		return false
	}
	fmt.Printf("%s: ok, %.1f s\n", c.name, time.Since(start).Seconds())
	return true
}

func (c Case) runRecovering() (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("panic: %v\n%s", reason, debug.Stack())
		}
	}()
	return c.run()
}
