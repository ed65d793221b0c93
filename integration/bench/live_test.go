package main

import "testing"

// The ranks are those of the published tables for the sign test.
func TestMedianInterval(t *testing.T) {
	for n, want := range map[int][2]float64{6: {1, 6}, 10: {2, 9}, 20: {6, 15}, 100: {40, 61}} {
		var ranks []float64
		for i := range n {
			ranks = append(ranks, float64(n-i))
		}
		if low, high := medianInterval(ranks); [2]float64{low, high} != want {
			t.Errorf("%d values: ranks %v to %v, want %v", n, low, high, want)
		}
	}
}
