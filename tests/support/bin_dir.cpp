#include <support/bin_dir.hpp>

#include <filesystem>

namespace covey_test {

// Found at run time, because a path on the compiler's command line would keep checkouts from sharing a compiler cache.
std::string in_bin_dir(const std::string& name) { return std::filesystem::read_symlink("/proc/self/exe").parent_path() / name; }

}  // namespace covey_test
