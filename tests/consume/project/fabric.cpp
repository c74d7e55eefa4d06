// Links covey::fabric without naming anything in it. Exits with 0 at the end of its input if its peers looked for an RDMA card.
#include <covey/object/object.hpp>
#include <covey/peer.hpp>

#include <chrono>
#include <cstdio>
#include <vector>

covey::task<covey::object<std::vector<char>>> make() { co_return co_await covey::put(std::vector<char>(2'000'000)); }

covey::task<void> fetch(covey::peer_id from) {
    const auto made = co_await covey::remote(covey::on(from), covey::fn<make>);
    co_await made.get();
}

int main() {
    const std::string cluster = covey::peer_config::from_environment().cluster;
    covey::peer reader({.cluster = cluster, .threads = 1, .rdma_device = "absent"});
    const covey::peer holder({.join = {to_string(reader.address())}, .cluster = cluster, .threads = 1, .rdma_device = "none"});
    reader.run(reader.wait_for_members(2, std::chrono::seconds(30)));
    for (int i = 0; i < 2; ++i) reader.run(fetch(holder.id()));
    std::printf("ready %s\n", to_string(reader.address()).c_str());
    std::fflush(stdout);
    while (std::getchar() != EOF) {}
    return reader.rdma_statistics().fallback_count("open_failed") == 2 ? 0 : 1;
}
