#include "app.hpp"

int main(int argc, char** argv) { return covey::run(argc, argv, print_squares); }
