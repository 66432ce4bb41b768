"""What the tests on real kernels run on: guests, their clusters, and the programs that run inside them."""
