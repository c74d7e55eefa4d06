#include <peerd/autoscale/autoscale_packing.hpp>

#include <algorithm>
#include <limits>
#include <numeric>
#include <optional>

namespace peerd {

namespace {

constexpr double unaffordable = std::numeric_limits<double>::infinity();

/// Among equal prices, it prefers less hardware, and then fewer nodes.
double cost_of_type(const type_on_offer& type) {
    return type.price + 1e-9 * (1 + type.capacity.cpus + 100 * type.capacity.gpus + type.capacity.memory_mib / 4096);
}

double cost_of_nodes(const std::vector<std::size_t>& nodes, const std::vector<type_on_offer>& types) {
    return std::accumulate(nodes.begin(), nodes.end(), 0.0, [&types](double sum, std::size_t i) { return sum + cost_of_type(types[i]); });
}

/// Returns the cost of one such request on a full node of this type.
double unit_cost_on(const request_shape& shape, const type_on_offer& type) {
    const std::uint64_t fitting = type.available != 0 ? count_fitting(shape, type.capacity, type.labels) : 0;
    return fitting != 0 ? cost_of_type(type) / static_cast<double>(fitting) : unaffordable;
}

/// `types` must not be empty.
std::size_t cheapest_type_for(const request_shape& shape, const std::vector<type_on_offer>& types) {
    const auto is_cheaper = [&shape](const type_on_offer& a, const type_on_offer& b) {
        return unit_cost_on(shape, a) < unit_cost_on(shape, b);
    };
    return static_cast<std::size_t>(std::min_element(types.begin(), types.end(), is_cheaper) - types.begin());
}

/// What one node of a type would do for a list of requests.
struct trial_fill {
    double worth = 0;  ///< the lowest cost at which any type serves the same requests
    bool serves_first = false;
    bool serves_all = true;
};

trial_fill try_filling(const type_on_offer& type, const std::vector<resource_request>& requests, const std::vector<type_on_offer>& types) {
    trial_fill trial;
    resource_amounts free = type.capacity;
    for (const resource_request& each : requests) {
        const std::uint64_t taken = take_fitting(each.shape, each.count, free, type.labels);
        trial.serves_all = trial.serves_all && taken == each.count;
        if (taken == 0) continue;
        trial.serves_first = trial.serves_first || &each == &requests.front();
        trial.worth += static_cast<double>(taken) * unit_cost_on(each.shape, types[cheapest_type_for(each.shape, types)]);
    }
    return trial;
}

struct chosen_nodes {
    std::vector<std::size_t> nodes;
    bool is_complete = true;
};

/// Adds the node with the best worth for its cost, again and again. It ends early with one node for the whole rest if that is cheaper.
chosen_nodes choose_nodes(std::vector<resource_request> requests, std::vector<type_on_offer> types, std::size_t max_nodes) {
    chosen_nodes greedy;
    double spent = 0;
    double shortcut_cost = unaffordable;
    std::vector<std::size_t> shortcut;
    while (!requests.empty() && greedy.nodes.size() < max_nodes) {
        std::optional<std::size_t> best;
        double best_ratio = 0;
        for (std::size_t i = 0; i < types.size(); ++i) {
            if (types[i].available == 0) continue;
            const trial_fill trial = try_filling(types[i], requests, types);
            const double cost = cost_of_type(types[i]);
            if (trial.serves_all && greedy.is_complete && spent + cost < shortcut_cost) {
                shortcut_cost = spent + cost;
                shortcut = greedy.nodes;
                shortcut.push_back(i);
            }
            if (!trial.serves_first || trial.worth / cost <= best_ratio) continue;
            best = i;
            best_ratio = trial.worth / cost;
        }
        if (best) {
            greedy.nodes.push_back(*best);
            spent += cost_of_type(types[*best]);
            --types[*best].available;
            serve_requests(requests, types[*best].capacity, types[*best].labels);
        } else {
            greedy.is_complete = false;
            requests.erase(requests.begin());
        }
    }
    greedy.is_complete = greedy.is_complete && requests.empty();
    return shortcut.empty() ? greedy : chosen_nodes{shortcut, true};
}

class need_packer {
public:
    need_packer(std::vector<spare_node>& spare, std::vector<type_on_offer> types)
        : m_nodes(spare), m_existing(spare.size()), m_offered(types), m_types(std::move(types)) {}

    /// Places all processes of a queued job, or none.
    bool admit(const resource_request& request, bool may_start_nodes) {
        const std::vector<type_on_offer> usable = may_start_nodes ? types_for(&request.shape) : std::vector<type_on_offer>();
        std::size_t& first = first_node_for(request.shape);
        if (room_for(request, first, usable) < request.count) {
            if (std::count(m_waiting.begin(), m_waiting.end(), request.shape) == 0) m_waiting.push_back(request.shape);
            return false;
        }
        std::uint64_t on_new_nodes = 0;
        for (std::uint64_t left = request.count, i = first; left != 0; ++i) {
            if (i == m_nodes.size()) add_node(cheapest_type_for(request.shape, types_for(&request.shape)));
            spare_node& node = m_nodes[i];
            if (is_held(*node.capacity, *node.labels, &request.shape)) continue;
            const std::uint64_t taken = take_fitting(request.shape, left, node.free, *node.labels);
            left -= taken;
            if (taken != 0) node.is_needed = true;
            if (i >= m_existing) on_new_nodes += taken;
        }
        if (on_new_nodes != 0) m_on_new_nodes.push_back({request.shape, on_new_nodes});
        return true;
    }

    /// `admit` chose nodes for one job at a time. Choosing for all of them together may be cheaper.
    void settle_queued() {
        m_nodes.erase(m_nodes.begin() + static_cast<std::ptrdiff_t>(m_existing), m_nodes.end());
        m_types = m_offered;
        const chosen_nodes together = choose_nodes(m_on_new_nodes, types_for(nullptr), SIZE_MAX);
        if (together.is_complete && cost_of_nodes(together.nodes, m_types) < cost_of_nodes(m_added, m_types)) m_added = together.nodes;
        for (const std::size_t type : m_added) --m_types[type].available;
    }

    /// Gives whole nodes to a running job. Returns false if it would use more.
    bool grow(const job_need& need, bool may_start_nodes) {
        std::vector<resource_request> requests = need.requests;
        std::size_t nodes_left = need.max_nodes;
        for (spare_node& node : m_nodes) {
            if (requests.empty() || nodes_left == 0) return true;
            if (!node.is_empty || node.is_needed || is_held(*node.capacity, *node.labels, nullptr)) continue;
            node.is_needed = serve_requests(requests, node.free, *node.labels);
            if (node.is_needed) --nodes_left;
        }
        if (!may_start_nodes) return false;
        const chosen_nodes chosen = choose_nodes(std::move(requests), types_for(nullptr), nodes_left);
        for (const std::size_t type : chosen.nodes) --m_types[type].available;
        m_added.insert(m_added.end(), chosen.nodes.begin(), chosen.nodes.end());
        return chosen.is_complete || chosen.nodes.size() == nodes_left;
    }

    const std::vector<std::size_t>& added() const noexcept { return m_added; }

private:
    /// The scheduler keeps a node that a waiting job could use from later jobs that compete with it. Null competes with all.
    bool is_held(const resource_amounts& capacity, const label_map& labels, const request_shape* against) const {
        return std::any_of(m_waiting.begin(), m_waiting.end(), [&](const request_shape& waiting) {
            return (against == nullptr || need_same_resource(waiting.needs, against->needs)) &&
                   count_fitting(waiting, capacity, labels) != 0;
        });
    }

    std::vector<type_on_offer> types_for(const request_shape* shape) const {
        std::vector<type_on_offer> usable = m_types;
        for (type_on_offer& type : usable) {
            if (is_held(type.capacity, type.labels, shape)) type.available = 0;
        }
        return usable;
    }

    std::uint64_t room_on(const spare_node& node, const request_shape& shape) const {
        const std::uint64_t fitting = count_fitting(shape, node.free, *node.labels);
        return fitting != 0 && !is_held(*node.capacity, *node.labels, &shape) ? fitting : 0;
    }

    /// Nodes only fill up, so each shape resumes its search where it last ended.
    std::size_t& first_node_for(const request_shape& shape) {
        auto found = std::find_if(m_cursors.begin(), m_cursors.end(), [&shape](const auto& each) { return *each.first == shape; });
        if (found == m_cursors.end()) found = m_cursors.insert(found, {&shape, 0});
        std::size_t& first = found->second;
        while (first < m_nodes.size() && room_on(m_nodes[first], shape) == 0) ++first;
        return first;
    }

    std::uint64_t room_for(const resource_request& request, std::size_t first, const std::vector<type_on_offer>& usable) const {
        std::uint64_t room = 0;
        for (const type_on_offer& type : usable) room += type.available * count_fitting(request.shape, type.capacity, type.labels);
        for (std::size_t i = first; i < m_nodes.size() && room < request.count; ++i) room += room_on(m_nodes[i], request.shape);
        return room;
    }

    void add_node(std::size_t type) {
        --m_types[type].available;
        m_added.push_back(type);
        m_nodes.push_back({&m_offered[type].capacity, &m_offered[type].labels, m_offered[type].capacity});
    }

    std::vector<spare_node>& m_nodes;  // the existing ones, and until `settle_queued` the added ones
    const std::size_t m_existing;
    const std::vector<type_on_offer> m_offered;
    std::vector<type_on_offer> m_types;  // with what is still available
    std::vector<std::size_t> m_added;
    std::vector<resource_request> m_on_new_nodes;
    std::vector<request_shape> m_waiting;
    std::vector<std::pair<const request_shape*, std::size_t>> m_cursors;
};

}  // namespace

node_packing pack_needs(const std::vector<job_need>& needs, const std::set<std::string>& without_new_nodes, std::vector<spare_node>& spare,
                        std::vector<type_on_offer> types) {
    node_packing packing;
    need_packer packer(spare, std::move(types));
    for (const bool queued : {true, false}) {
        for (const job_need& need : needs) {
            if (need.is_queued != queued || need.requests.empty()) continue;
            const bool may_start_nodes = !without_new_nodes.contains(need.job);
            const bool is_met = queued ? packer.admit(need.requests.front(), may_start_nodes) : packer.grow(need, may_start_nodes);
            if (!is_met && may_start_nodes) packing.unmet.push_back(need.job);
        }
        if (queued) packer.settle_queued();
    }
    packing.new_nodes = packer.added();
    return packing;
}

}  // namespace peerd
