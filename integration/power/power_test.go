package power

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// With defaultSeed, three cuts come right after the installation, right after the deploy, and during the writes.
const defaultSeed = 1535

// number returns a number of the environment, or a default.
func number(t *testing.T, name string, otherwise int) int {
	t.Helper()
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), strconv.Itoa(otherwise)))
	if err != nil || n < 1 {
		t.Fatalf("%s is not a positive number", name)
	}
	return n
}

func fileSystem() string { return cmp.Or(os.Getenv("MESHSWARM_TEST_FS"), "ext4") }

// TestCutLosesUnsyncedData is the control: without this loss, TestPowerCuts would show nothing.
func TestCutLosesUnsyncedData(t *testing.T) {
	lab.ExpectNoSwarm(t) // it tests the disks
	h := lab.NewHosts(t, 1).Servers[0]
	h.UseDrive(t, fileSystem())
	for attempt := range 5 { // any program on the machine can have all file systems synced
		h.Must(t, fmt.Sprintf("echo kept >synced%d; sync synced%[1]d .; echo lost >unsynced%[1]d", attempt))
		lab.CutPower(t, h)
		h.SwitchOn(t)
		switch left := h.Must(t, fmt.Sprintf("cat synced%d; grep -s lost unsynced%[1]d || true", attempt)); left {
		case "kept\n":
			return
		case "kept\nlost\n":
		default:
			t.Fatalf("the files have %q", left)
		}
	}
	t.Error("data that nobody has synced survives the cuts")
}

// TestPowerCuts takes swarms through all steps, with at most one cut in each, until it has made enough cuts.
func TestPowerCuts(t *testing.T) {
	cuts := number(t, "MESHSWARM_TEST_CUTS", skiptest.Rounds(3, 4*len(steps)))
	seed := number(t, "MESHSWARM_TEST_SEED", defaultSeed)
	for i := 0; cuts > 0; i++ {
		count := min(cuts, len(steps))
		cuts -= count
		t.Run(fmt.Sprintf("seed %d swarm %d", seed, i), func(t *testing.T) {
			random := rand.New(rand.NewPCG(uint64(seed), uint64(i)))
			chosen := random.Perm(len(steps))[:count]
			s := newSwarm(t)
			for n, step := range steps[:slices.Max(chosen)+1] {
				if slices.Contains(chosen, n) {
					s.interrupt(step, random)
				} else if err := step.do(t.Context(), s); err != nil {
					t.Fatalf("%s: %v", step.name, err)
				}
				step.check(s)
			}
		})
	}
}

// interrupt cuts the power during a step, or right after it if that is over sooner. It boots the machines, and repeats
// the step only if the user has not been told of its success.
func (s *swarm) interrupt(step step, random *rand.Rand) {
	t := s.t
	// Every fourth cut waits for the step's end: that is when an acknowledged write is most likely to be lost.
	delay := time.Duration(random.Int64N(step.window.Milliseconds())) * time.Millisecond
	if random.IntN(4) == 0 {
		delay = time.Hour
	}
	indexes := step.victims[random.IntN(len(step.victims))]
	var victims []*lab.Host
	for _, i := range indexes {
		victims = append(victims, s.Servers[i])
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- step.do(ctx, s) }()
	acknowledged := false
	select {
	case err := <-ended:
		if err != nil {
			t.Fatalf("%s, before the cut: %v", step.name, err)
		}
		acknowledged = true
	case <-time.After(delay):
	}
	// A stopped file system still has its processes for a moment. What they answer then does not count.
	s.setRecording(false)
	lab.CutPower(t, victims...)
	t.Logf("cut: %s, machines %v, within %v, acknowledged: %t", step.name, indexes, delay, acknowledged)
	cancel()
	if !acknowledged {
		<-ended // it has failed, or its success came too late
	}
	for _, h := range victims {
		h.SwitchOn(t)
		s.checkBinary(h)
	}
	s.setRecording(true)
	if !acknowledged {
		lab.Eventually(t, 2*time.Minute, step.name+" once more", func() error { return step.do(t.Context(), s) })
	}
}
