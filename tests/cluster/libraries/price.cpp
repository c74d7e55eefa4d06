// A shared library of cluster_surroundings, which is built with two prices.
#ifndef COVEY_TEST_PRICE
#define COVEY_TEST_PRICE 10
#endif

int library_price() { return COVEY_TEST_PRICE; }  // NOLINT(misc-use-internal-linkage)
