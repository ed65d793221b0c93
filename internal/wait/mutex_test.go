package wait

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitersTakeTurnsWhileTimePasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		var wg sync.WaitGroup
		var order []int
		began := time.Now()
		for i := range 4 {
			wg.Go(func() {
				m.Lock()
				defer m.Unlock()
				time.Sleep(time.Hour)
				order = append(order, i)
			})
			synctest.Wait()
		}
		wg.Wait()
		if took := time.Since(began); took != 4*time.Hour || !slices.Equal(order, []int{0, 1, 2, 3}) {
			t.Errorf("got the order %v within %v, want 0 to 3 within 4h", order, took)
		}
		m.Lock() // it is free again
	})
}
