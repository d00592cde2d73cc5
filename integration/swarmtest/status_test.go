package swarmtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
)

func TestStatusNamesSlowDisk(t *testing.T) {
	Run(t, Size{Managers: 3}, func(s *Swarm) {
		slow := s.Managers[2]
		slow.Disk.Slow(600 * time.Millisecond)
		s.Deploy("shop", Service("web", 3))
		s.Eventually(2*time.Minute, "status names the disk", func() error {
			problems, _ := s.Leader().Problems(s.Context())
			return mentions(problems, slow.Name+" is a manager with a slow disk")
		})
		s.Heal()
		s.AwaitRest()
	})
}

func TestStatusTellsSlowManagersFromMissingOnes(t *testing.T) {
	Run(t, Size{Managers: 3}, func(s *Swarm) {
		asked, others := s.Managers[0], s.Managers[1:]
		expect := func(text string) {
			s.Eventually(time.Minute, text, func() error {
				managers, _ := asked.API().Managers(s.Context())
				return mentions(health.Leaderless(managers), text)
			})
		}
		for _, m := range others {
			m.Disk.Slow(8 * time.Second)
		}
		asked.Kill()
		asked.Start()
		expect("although 3 of 3 managers run")
		expect(others[0].Name + " is a manager with a slow disk")
		for _, m := range others {
			m.PowerOff()
		}
		expect("are back")
	})
}

func mentions(problems []health.Problem, text string) error {
	for _, p := range problems {
		if strings.Contains(p.Name+" "+p.Text, text) {
			return nil
		}
	}
	return fmt.Errorf("the problems are %v", problems)
}
