// SPDX-License-Identifier: MPL-2.0

package main

import (
	"cmp"
	"context"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The verdicts.
const (
	noticed   = "noticed"
	unnoticed = "unnoticed" // tests get a different value from it, and pass
	unreached = "unreached" // no test gets a different value from it
	cut       = "cut"       // not noticed within -limit
	constant  = "constant"  // in a constant's declaration or an array's length, where no switch can be
	untried   = "untried"
)

type test struct {
	cost
	suite   *suite
	name    string
	reaches map[int]bool // the mutants that would give a different value in it
}

// firstPass runs each test alone, without a mutant, and returns those that pass.
func firstPass(ctx context.Context, o options, suites []*suite) ([]*test, error) {
	var tests []*test
	for _, s := range suites {
		names, err := s.list(ctx)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			tests = append(tests, &test{suite: s, name: name})
		}
	}
	log.Printf("running %d tests without a mutant", len(tests))
	err := each(ctx, o.jobs, tests, func(t *test) error { return t.measure(ctx, cmp.Or(o.limit, 10*time.Minute)) })
	return slices.DeleteFunc(tests, func(t *test) bool { return t.reaches == nil }), err
}

// measure stops a test that takes more than the limit, and keeps what it has reached by then.
func (t *test) measure(ctx context.Context, limit time.Duration) error {
	file := t.suite.binary + "." + t.name
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		return err
	}
	var o outcome
	for range 2 {
		var err error
		if o, err = t.suite.run(ctx, []string{t.name}, cost{limit, 20 * time.Minute}, "MUTANT_LOG="+file); err != nil {
			return err
		}
		if o.failure != "" && o.cpu <= limit {
			continue
		}
		t.cost, t.reaches = cost{max(o.cpu-t.suite.start, time.Millisecond), o.wall}, map[int]bool{}
		if o.failure != "" {
			log.Printf("too long for the limit: %s %s", t.suite.folder, t.name)
			t.cpu = o.cpu
		}
		ids, err := os.ReadFile(file)
		for text := range strings.FieldsSeq(string(ids)) {
			id, _ := strconv.Atoi(text)
			t.reaches[id] = true
		}
		return err
	}
	log.Printf("LEFT OUT, since it fails without a mutant: %s %s (%s)", t.suite.folder, t.name, o.failure)
	return nil
}

// judge runs the tests that reach the mutant in growing batches, the cheap and near ones first.
// The limit is compared with what they took in the first pass.
func judge(ctx context.Context, m *mutant, all []*test, limit time.Duration) error {
	tests := slices.DeleteFunc(slices.Clone(all), func(t *test) bool {
		return !t.reaches[m.id] || !t.suite.shared && t.suite.folder != m.folder()
	})
	rank := func(t *test) time.Duration {
		if t.suite.shared {
			return 4 * (t.cpu + t.suite.start)
		}
		return t.cpu
	}
	slices.SortStableFunc(tests, func(a, b *test) int { return cmp.Compare(rank(a), rank(b)) })
	if m.Verdict, m.By = unnoticed, ""; len(tests) == 0 {
		m.Verdict = unreached
	}
	var spent time.Duration
	for len(tests) > 0 {
		batches := map[bool][]*test{}
		for until := 3*spent + 10*time.Millisecond; len(tests) > 0 && (len(batches) == 0 || spent+tests[0].cpu <= until); tests = tests[1:] {
			if t := tests[0]; limit > 0 && spent+t.cpu > limit {
				m.Verdict = cut
			} else {
				spent += t.cpu
				batches[t.suite.shared] = append(batches[t.suite.shared], t)
			}
		}
		for _, shared := range []bool{false, true} {
			by, err := notices(ctx, m, batches[shared])
			if err != nil || by != "" {
				m.Verdict, m.By = noticed, by
				return err
			}
		}
	}
	return nil
}

// notices says what fails in a batch because of the mutant. A flaky test or a busy machine must
// not count: it has to fail twice, and pass without the mutant in between. Only an expensive
// test that fails by name is spared that run in between.
func notices(ctx context.Context, m *mutant, batch []*test) (string, error) {
	for len(batch) > 0 {
		first, err := runBatch(ctx, batch, m.id)
		if err != nil || first.failure == "" {
			return "", err
		}
		suspects := batch
		if i := slices.IndexFunc(batch, func(t *test) bool { return t.name == first.culprit }); i >= 0 {
			suspects = batch[i : i+1]
		}
		var without, second outcome
		if first.culprit == "" || suspects[0].cpu < time.Second {
			if without, err = runBatch(ctx, suspects, 0); err != nil {
				return "", err
			}
		}
		if without.failure == "" {
			if second, err = runBatch(ctx, suspects, m.id); err != nil || second.failure != "" {
				return suspects[0].suite.folder + ": " + second.failure, err
			}
		}
		log.Printf("not counted, since it is not reliable: %s, with %s", first.failure, m.Name)
		batch = slices.DeleteFunc(slices.Clone(batch), func(t *test) bool { return slices.Contains(suspects, t) })
	}
	return "", nil
}

// runBatch gives tests of one suite several times what they took in the first pass.
func runBatch(ctx context.Context, batch []*test, id int) (outcome, error) {
	var names []string
	limit := cost{time.Second, 10 * time.Second}
	for _, t := range batch {
		names = append(names, t.name)
		limit = cost{limit.cpu + 4*t.cpu, limit.wall + 4*t.wall}
	}
	return batch[0].suite.run(ctx, names, limit, "MUTANT="+strconv.Itoa(id))
}
