// The system's Python with a sanitizer's runtime, which a sanitized module needs in the program that loads it. LD_PRELOAD would also reach
// the children, which have their own copy of the runtime.
#include <cstdlib>

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): CPython and the sanitizers define these names
extern "C" int Py_BytesMain(int argc, char** argv);

/// CPython and NumPy do not free everything at exit. This also hides leaks of the module's functions that they call, but not those of the
/// runtime's threads.
extern "C" const char* __lsan_default_suppressions() { return "leak:libpython3\nleak:/numpy/\n"; }

extern "C" const char* __lsan_default_options() { return "print_suppressions=0"; }
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

int main(int argc, char** argv) {
    // Lets the sanitizer see when a Python object is freed.
    setenv("PYTHONMALLOC", "malloc", 0);  // NOLINT(concurrency-mt-unsafe): there is no other thread yet
    return Py_BytesMain(argc, argv);
}
