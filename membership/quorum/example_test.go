package quorum_test

import (
	"fmt"
	"log"

	"etcd-steward/membership/quorum"
)

// This example finds the safe order for replacing a dead member: remove it before its successor is added.
func ExampleSimulate() {
	cluster := quorum.Cluster{
		Members: []quorum.Member{
			{ID: 1, Name: "m1", Up: true},
			{ID: 2, Name: "m2", Up: true},
			{ID: 3, Name: "m3"},
		},
		Rules: quorum.RulesOf("3.6.16"), // the versions of the servers
	}

	_, err := quorum.Simulate(cluster, []quorum.Step{{Kind: quorum.AddVoter, ID: 4, Name: "m4"}})
	fmt.Println("adding first is refused:", err != nil)

	steps, err := quorum.Simulate(cluster, []quorum.Step{
		{Kind: quorum.Remove, ID: 3},
		{Kind: quorum.AddLearner, ID: 4, Name: "m4"},
		{Kind: quorum.Start, ID: 4, Name: "m4"},
		{Kind: quorum.Promote, ID: 4},
	})
	if err != nil {
		log.Fatal(err) // a *quorum.Refusal, whose field Safe says what would help
	}
	for _, after := range steps {
		s := after.State
		fmt.Printf("%s: %d voters, %d may fail\n", after.Step.Kind, s.Voters, s.Tolerates())
	}
	// Output:
	// adding first is refused: true
	// remove: 2 voters, 0 may fail
	// add as learner: 2 voters, 0 may fail
	// start: 2 voters, 0 may fail
	// promote: 3 voters, 1 may fail
}
