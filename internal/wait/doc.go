// Package wait sleeps and polls. Every sleep and poll ends with its context, and then returns the context's
// cause.
//
// [Mutex] is for locks that are held during requests to the store or to etcd. A goroutine that waits for a
// sync.Mutex stops the clock of testing/synctest, so that the holder's request never ends
// (docs/develop/testing.md). One that waits for this mutex does not.
package wait
