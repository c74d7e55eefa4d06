// storage_writer LOCATION: runs the commands on its standard input against a store.
#include <covey/sched/default_pool.hpp>
#include <covey/storage.hpp>

#include <iostream>
#include <string>

namespace {

using covey::sync_wait;
using covey::storage::bytes;

std::string run(const covey::storage::store& blobs, const std::string& command, const std::string& key) {
    if (command == "overwrite") {
        for (int count = 0; count < 100'000; ++count) {
            sync_wait(blobs.put(key, bytes(std::size_t{1} << 20, static_cast<std::byte>('a' + count % 26))));
            if (count == 0) std::cout << "written" << std::endl;
        }
        return "done";
    }
    if (command == "get") return std::string(covey::as_text(sync_wait(blobs.get(key)).value()));
    std::string value;
    std::cin >> value;
    return sync_wait(blobs.create(key, covey::as_bytes_view(value))) ? "true" : "false";
}

}  // namespace

int main(int argc, char** argv) {
    if (argc != 2) return 2;
    const auto blobs = covey::storage::store::open(argv[1]);
    for (std::string command, key; std::cin >> command >> key;) {
        std::string result;
        try {
            result = run(blobs, command, key);
        } catch (const std::exception& failure) {
            result = failure.what();
        }
        std::cout << "result " << result << std::endl;
    }
}
