// A shared library that no system has.
extern "C" int apps_answer() { return 42; }
