// SPDX-License-Identifier: Apache-2.0

// hnswlib needs these and does not include them.
#include <algorithm>
#include <cfloat>
#include <cmath>
#include <fstream>
#include <functional>
#include <string_view>
#include <unordered_map>

#include <hnswlib/hnswlib.h>

#include "vector_set.h"

namespace {

using Index = hnswlib::HierarchicalNSW<float>;
using Candidate = std::pair<float, hnswlib::tableint>;

// The last vectors serve as queries before they are linked, to find the breadth that this data needs.
constexpr size_t held_out = 100, neighbors = 10, breadth_min = 12, breadth_max = 640;
constexpr size_t level_max = 64;
// Elements compared in a step of a build.
constexpr size_t step_work = 64 << 20;

// hnswlib stores a pointer in place of each vector, so that the set can be scanned while the graph is built.
const uint8_t *pointee(const void *slot) {
    const uint8_t *pointer;
    memcpy(&pointer, slot, sizeof pointer);
    return pointer;
}

const uint8_t *fetch(const uint8_t *stored, const VectorSet *set) {
    for (size_t offset = 0; offset < std::min<size_t>(set->stride, 1024); offset += 64) __builtin_prefetch(stored + offset);
    return stored;
}

float distance(const uint8_t *a, const uint8_t *b, const VectorSet *set) {
    return float(std::min<double>(set->between(a, b, set->dimension), FLT_MAX));
}

float link_distance(const void *a, const void *b, const void *context) {
    auto set = static_cast<const VectorSet *>(context);
    return distance(pointee(a), fetch(pointee(b), set), set);
}

struct Space : hnswlib::SpaceInterface<float> {
    const VectorSet *set;
    explicit Space(const VectorSet *set) : set(set) {}
    size_t get_data_size() override { return sizeof(void *); }
    hnswlib::DISTFUNC<float> get_dist_func() override { return link_distance; }
    void *get_dist_func_param() override { return const_cast<VectorSet *>(set); }
};

template <class Container> void release(Container &container) { Container().swap(container); }

// 2.5 MiB of locks, renamed in hnswlib 0.7.
template <class T> auto release_update_locks(T &index) -> decltype(void(index.link_list_update_locks_)) {
    release(index.link_list_update_locks_);
}
template <class T> auto release_update_locks(T &index) -> decltype(void(index.label_op_locks_)) { release(index.label_op_locks_); }

}  // namespace

struct VectorGraph {
    VectorGraph(const VectorSet *set, size_t connections, size_t beam_width, double recall)
        : set(set), space(set), index(&space, set->count, connections, beam_width), recall(recall) {}

    size_t linked() const { return index.cur_element_count; }
    uint32_t *links(size_t node, size_t level) const { return index.get_linklist_at_level(hnswlib::tableint(node), int(level)); }

    std::string_view bytes(size_t node) const { return {reinterpret_cast<const char *>(set->at(node)), set->stride}; }

    // Appends a node without links.
    void append(size_t level) {
        hnswlib::tableint node = hnswlib::tableint(linked());
        if (level > 0 && !(index.linkLists_[node] = static_cast<char *>(calloc(level, index.size_links_per_element_)))) {
            throw std::bad_alloc();
        }
        index.element_levels_[node] = int(level);
        index.cur_element_count++;
        const uint8_t *stored = set->at(node);
        memset(links(node, 0), 0, index.size_links_level0_);
        memcpy(index.getDataByInternalId(node), &stored, sizeof stored);
        index.setExternalLabel(node, node);
    }

    // Equal vectors would fill each other's links and trap searches, so only the first is linked. The others form a chain.
    void add() {
        uint32_t node = uint32_t(linked());
        auto [found, is_new] = groups.try_emplace(bytes(node), Group{node, node, 1});
        if (is_new) return insert(node);
        append(0);
        Group &group = found->second;
        uint32_t *list = links(node, 0);
        if (group.count++ > 1) list[++list[0]] = group.last;
        group.last = node;
    }

    // HNSW's insertion, with `walk` in place of hnswlib's search, whose waits for memory grow with the graph.
    void insert(uint32_t node) {
        const uint8_t *stored = set->at(node);
        int top = std::min(index.getRandomLevel(index.mult_), int(level_max));
        append(top);
        auto connect = [&](int level, const std::vector<VectorSet::Scored> &best) {
            std::priority_queue<Candidate, std::vector<Candidate>, Index::CompareByFirst> nearest(best.begin(), best.end());
            index.mutuallyConnectNewElement(&stored, node, nearest, level, false);
        };
        if (node > 0) walk([&](const uint8_t *other) { return distance(stored, other, set); }, index.ef_construction_, top, connect);
        if (top > index.maxlevel_) index.enterpoint_node_ = node, index.maxlevel_ = top;
    }

    // Nearest first.
    std::vector<VectorSet::Scored> search(const VectorSet::Query &query, size_t kept) const {
        auto best = walk([&](const uint8_t *stored) { return set->score(query, stored); }, kept, 0, [](int, const auto &) {});
        std::sort_heap(best.begin(), best.end());
        return best;
    }

    // HNSW's search, which gives a heap. It waits mostly for memory, so unlike hnswlib's it fetches all neighbors of a node at once.
    // It is greedy above the level `top`, and tells `found` the best nodes of each other level.
    template <class Score, class Found> std::vector<VectorSet::Scored> walk(Score score, size_t kept, int top, Found found) const {
        // cppcheck-suppress knownConditionTrueFalse ; the counter wraps around
        if (visits.empty() || ++visit == 0) visits.assign(set->count, 0), visit = 1;
        std::vector<VectorSet::Scored> best{{score(set->at(index.enterpoint_node_)), index.enterpoint_node_}}, open;
        std::vector<std::pair<uint32_t, const uint8_t *>> fresh;
        visits[index.enterpoint_node_] = visit;
        for (int level = index.maxlevel_; level >= 0; level--) {
            // Every node that was seen on a higher level is on this one too. `best` has the farthest on top, `open` the nearest.
            open = best;
            std::make_heap(open.begin(), open.end(), std::greater<>());
            while (!open.empty() && (best.size() < kept || open.front() <= best.front())) {
                float from = open.front().first;
                const uint32_t *list = links(open.front().second, level);
                std::pop_heap(open.begin(), open.end(), std::greater<>());
                open.pop_back();
                fresh.clear();
                for (uint32_t link = 1; link <= list[0]; link++) {
                    uint32_t node = list[link];
                    if (std::exchange(visits[node], visit) != visit) fresh.emplace_back(node, fetch(set->at(node), set));
                }
                for (auto [node, stored] : fresh) {
                    VectorSet::Scored scored{score(stored), node};
                    if (best.size() == kept && !(scored.first < best.front().first)) continue;
                    // A list of links has several lines.
                    for (size_t word = 0; word < 48; word += 16) __builtin_prefetch(links(node, 0) + word);
                    open.push_back(scored);
                    std::push_heap(open.begin(), open.end(), std::greater<>());
                    best.push_back(scored);
                    std::push_heap(best.begin(), best.end());
                    if (best.size() > kept) std::pop_heap(best.begin(), best.end()), best.pop_back();
                }
                if (level > top && (open.empty() || open.front().first >= from)) break;
            }
            if (level <= top) found(level, best);
        }
        return best;
    }

    // One step of finding the breadth: first the true neighbors of the held-out vectors, then searches that widen.
    void calibrate() {
        if (truths.size() < held_out) {
            truths.push_back(set->scan(set->query_of(linked() + truths.size()), 0, linked(), neighbors).back().first);
            return;
        }
        size_t found = 0, wanted = 0;
        for (size_t sample = 0; sample < held_out; sample++) {
            // A vector with many equals says nothing about other queries.
            if (auto own = groups.find(bytes(linked() + sample)); own != groups.end() && own->second.count >= neighbors) continue;
            size_t count = 0;
            for (auto [score, node] : search(set->query_of(linked() + sample), breadth)) {
                if (score <= truths[sample]) count += groups.at(bytes(node)).count;
            }
            found += std::min(count, neighbors);
            wanted += neighbors;
        }
        is_calibrated = double(found) >= recall * double(wanted) || breadth == breadth_max;
        if (!is_calibrated) breadth = std::min(breadth + breadth / 3, breadth_max);
    }

    // Hangs each chain of equal vectors on its first one, and frees what only additions need.
    void complete() {
        for (auto &[vector, group] : groups) {
            if (group.count == 1) continue;
            uint32_t *first = links(group.first, 0), *last = links(group.last, 0);
            if (first[0] == index.maxM0_) last[++last[0]] = first[first[0]], first[0]--;
            first[++first[0]] = group.last;
        }
        release(groups);
        release(index.link_list_locks_);
        release_update_locks(index);
    }

    struct Group {
        uint32_t first, last, count;
    };

    const VectorSet *set;
    Space space;
    Index index;
    // The nodes of each distinct vector, while the graph is built.
    std::unordered_map<std::string_view, Group> groups;
    const double recall;
    size_t breadth = breadth_min;
    bool is_calibrated = false;
    // The score of each held-out vector's last true neighbor.
    std::vector<float> truths;
    // The number of the last search that has seen each node.
    mutable std::vector<uint16_t> visits;
    mutable uint16_t visit = 0;
};

ptrdiff_t vector_graph_bytes(ptrdiff_t count, ptrdiff_t connections, bool is_building) {
    ptrdiff_t complete = count * (8 * connections + 54);
    return is_building ? complete + count * 168 + (3 << 20) : complete;
}

VectorGraph *vector_graph_new(const VectorSet *set, ptrdiff_t connections, ptrdiff_t beam_width, double recall) try {
    if (set->count < held_out + neighbors || set->count > INT32_MAX || connections < 2) return nullptr;
    return new VectorGraph(set, connections, beam_width, recall);
} catch (...) {
    return nullptr;
}

void vector_graph_free(VectorGraph *graph) { delete graph; }

ptrdiff_t vector_graph_build(VectorGraph *graph) try {
    const VectorSet *set = graph->set;
    size_t end = graph->is_calibrated ? set->count : set->count - held_out;
    if (graph->linked() == end && !graph->is_calibrated) {
        graph->calibrate();
        return end;
    }
    size_t cost = (set->stride + 256) * graph->index.ef_construction_ * 8;
    end = std::min(end, graph->linked() + std::max<size_t>(1, step_work / cost));
    while (graph->linked() < end) graph->add();
    if (end == set->count) graph->complete();
    return end;
} catch (...) {
    return -1;
}

uint32_t vector_graph_breadth(const VectorGraph *graph) { return uint32_t(graph->breadth); }
uint32_t vector_graph_entry(const VectorGraph *graph) { return graph->index.enterpoint_node_; }

ptrdiff_t vector_graph_save(const VectorGraph *graph, ptrdiff_t first, ptrdiff_t end, uint32_t *words) {
    ptrdiff_t count = 0;
    for (ptrdiff_t node = first; node < end; node++) {
        size_t top = graph->index.element_levels_[node];
        if (words) words[count] = uint32_t(top);
        count++;
        for (size_t level = 0; level <= top; level++) {
            // A list begins with its length.
            const uint32_t *list = graph->links(node, level);
            if (words) memcpy(words + count, list, 4 * (1 + list[0]));
            count += 1 + list[0];
        }
    }
    return count;
}

bool vector_graph_load(VectorGraph *graph, const void *words, ptrdiff_t count) try {
    Index &index = graph->index;
    const char *next = static_cast<const char *>(words), *end = next + 4 * count;
    auto read = [&](uint32_t &word, size_t limit) {
        if (next == end) return false;
        memcpy(&word, next, 4);
        next += 4;
        return word <= limit;
    };
    while (next != end) {
        hnswlib::tableint node = hnswlib::tableint(graph->linked());
        uint32_t top;
        if (node == graph->set->count || !read(top, level_max)) return false;
        graph->append(top);
        for (size_t level = 0; level <= top; level++) {
            uint32_t *list = graph->links(node, level);
            if (!read(list[0], level == 0 ? index.maxM0_ : index.maxM_)) return false;
            for (uint32_t link = 1; link <= list[0]; link++) {
                if (!read(list[link], graph->set->count - 1)) return false;
            }
        }
    }
    return true;
} catch (...) {
    return false;
}

bool vector_graph_finish_load(VectorGraph *graph, uint32_t entry, uint32_t breadth) {
    Index &index = graph->index;
    if (graph->linked() != graph->set->count || entry >= graph->linked()) return false;
    if (breadth < breadth_min || breadth > breadth_max) return false;
    for (size_t node = 0; node < graph->linked(); node++) {
        for (int level = 1; level <= index.element_levels_[node]; level++) {
            const uint32_t *list = graph->links(node, level);
            for (uint32_t link = 1; link <= list[0]; link++) {
                if (index.element_levels_[list[link]] < level) return false;
            }
        }
    }
    index.enterpoint_node_ = entry;
    index.maxlevel_ = index.element_levels_[entry];
    graph->breadth = breadth;
    graph->complete();
    return true;
}

ptrdiff_t vector_graph_search(const VectorGraph *graph, const void *query, ptrdiff_t wanted, ptrdiff_t breadth,
                              VectorHit *hits) try {
    // Callers want two more than they return, to see where the next would be.
    double scale = std::sqrt(std::max(1.0, double(wanted - 2) / neighbors));
    size_t kept = std::max<size_t>(wanted, breadth_min) + size_t(double(graph->breadth - neighbors) * scale) - 2;
    VectorSet::Query prepared = graph->set->prepare(query);
    std::vector<VectorSet::Scored> found = graph->search(prepared, std::max<size_t>(kept, breadth));
    ptrdiff_t count = std::min<ptrdiff_t>(wanted, found.size());
    for (ptrdiff_t rank = 0; rank < count; rank++) hits[rank] = graph->set->hit(prepared, found[rank]);
    return count;
} catch (...) {
    return -1;
}
