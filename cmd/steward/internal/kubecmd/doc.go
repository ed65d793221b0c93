// Package kubecmd has `steward kube`, the commands for Kubernetes objects. Begin at [Command].
package kubecmd
