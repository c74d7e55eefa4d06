// A file is read once, and all peers see it: those of this machine where it lies, others get it from each other. See --help.
#include <covey/covey.hpp>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <cstring>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace bigfile {

using text = covey::object<std::vector<char>>;

struct report {
    std::uint64_t bytes = 0, lines = 0;
    double seconds_to_get = 0, seconds_to_count = 0;
};

double since(std::chrono::steady_clock::time_point begin) {
    return std::chrono::duration<double>(std::chrono::steady_clock::now() - begin).count();
}

/// What every peer runs. The argument is a handle; the file comes, or is mapped, with get().
covey::task<report> count_lines(text file) {
    report r;
    const auto begin = std::chrono::steady_clock::now();
    const auto view = co_await file.get();
    r.seconds_to_get = since(begin);
    const auto here = std::chrono::steady_clock::now();
    r.bytes = view->size();
    r.lines = static_cast<std::uint64_t>(std::count(view->begin(), view->end(), '\n'));
    r.seconds_to_count = since(here);
    co_return r;
}

}  // namespace bigfile

template struct covey::expose<bigfile::count_lines>;

namespace {

using namespace bigfile;

constexpr const char* help =
    "usage: bigfile FILE\n"
    "\n"
    "Reads FILE once, and has every peer count its lines (peerd run -n 4 bigfile FILE).\n";

/// Straight into the memory of objects. It blocks, so it runs beside the workers.
covey::buffer<char> read_file(const std::string& path) {
    const int file = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
    struct stat about{};
    if (file < 0 || ::fstat(file, &about) != 0) throw std::runtime_error(path + ": " + std::strerror(errno));
    covey::buffer<char> all = covey::allocate<char>(static_cast<std::size_t>(about.st_size));
    std::size_t done = 0;
    while (done < all.size()) {
        const ssize_t n = ::read(file, all.data() + done, all.size() - done);
        if (n < 0 && errno == EINTR) continue;
        if (n <= 0) break;
        done += static_cast<std::size_t>(n);
    }
    const int why = errno;
    ::close(file);
    if (done < all.size()) throw std::runtime_error(path + ": only " + std::to_string(done) + " bytes can be read: " + std::strerror(why));
    return all;
}

covey::task<int> run(covey::peer& self) {
    try {
        if (self.args().size() != 2) throw std::invalid_argument("it takes one file; --help tells more");
        const std::string path = self.args()[1];
        const auto begin = std::chrono::steady_clock::now();
        auto read = [&path] { return read_file(path); };
        const text file = co_await covey::put(co_await covey::blocking(read));
        std::printf("%s: %zu bytes, read in %.3f s\n", path.c_str(), file.size_bytes(), since(begin));

        const std::vector<covey::member> members = self.members();
        const auto counted = co_await covey::on_every(members, count_lines, file);
        for (std::size_t i = 0; i < members.size(); ++i) {
            const report& r = counted[i].value();
            std::printf("  %-20s %llu lines; there after %.6f s, counted in %.3f s\n", members[i].name().c_str(),
                        static_cast<unsigned long long>(r.lines), r.seconds_to_get, r.seconds_to_count);
        }
        co_return 0;
    } catch (const std::exception& e) {
        std::fprintf(stderr, "bigfile: %s\n", e.what());
        co_return 1;
    }
}

}  // namespace

int main(int argc, char** argv) {
    for (int i = 1; i < argc; ++i) {
        if (std::string_view(argv[i]) == "--help" || std::string_view(argv[i]) == "-h") {
            std::fputs(help, stdout);
            return 0;
        }
    }
    return covey::run(argc, argv, run);
}
