// A class that inherits serialize() and adds only a cache.
#include <covey/covey.hpp>

#include <cstdio>
#include <numeric>
#include <optional>
#include <vector>

struct samples {
    template <class Archive>
    void serialize(Archive& archive) {
        archive(values);
    }
    std::vector<int> values;
};

class summed : public samples {
public:
    int total() const {
        if (!m_total) m_total = std::accumulate(values.begin(), values.end(), 0);
        return *m_total;
    }

private:
    mutable std::optional<int> m_total;
};
static_assert(covey::wire::serializable<summed> && covey::wire::serializable<std::vector<summed>>);

int total_of(const summed& all) { return all.total(); }
summed doubled(const summed& all) {
    summed twice;
    for (const int each : all.values) twice.values.push_back(2 * each);
    return twice;
}

covey::task<int> app(covey::peer& self) {
    summed all;
    all.values.assign(3, 7);
    std::printf("totals:");
    for (const covey::member& m : self.members()) {
        const summed twice = co_await covey::remote(covey::on(m.id()), covey::fn<doubled>, all);
        const int total = co_await covey::remote(covey::on(m.id()), covey::fn<total_of>, twice);
        std::printf(" %d", total);
    }
    std::puts("");
    co_return 0;
}

int main(int argc, char** argv) { return covey::run(argc, argv, app); }
